//! Parsing a CMQ response never panics, and parsed messages survive a serialization round trip.

use hapax::internals::cmq::response;

pub fn answer(bytes: &[u8]) {
    let done = response::done(bytes);
    let _ = response::sent(bytes).map(|_| assert!(done.is_ok()));
    let _ = response::sent_list(bytes).map(|_| assert!(done.is_ok()));
    let _ = response::route(bytes).map(|_| assert!(done.is_ok()));
    let _ = response::received(bytes);
    let _ = response::deleted_list(bytes);
    let Ok(messages) = response::received_list(bytes) else { return };
    let list = serde_json::to_string(&messages).unwrap();
    let serialized = format!(r#"{{"code":0,"msgInfoList":{list}}}"#);
    assert_eq!(response::received_list(serialized.as_bytes()), Ok(messages));
}
