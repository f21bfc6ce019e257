//! Parsing a CMQ response never panics, and parsed messages survive a serialization round trip.

use hapax::cmq::answer;

pub fn answer(bytes: &[u8]) {
    let done = answer::done(bytes);
    let _ = answer::sent(bytes).map(|_| assert!(done.is_ok()));
    let _ = answer::sent_list(bytes).map(|_| assert!(done.is_ok()));
    let _ = answer::route(bytes).map(|_| assert!(done.is_ok()));
    let _ = answer::received(bytes);
    let _ = answer::deleted_list(bytes);
    let Ok(messages) = answer::received_list(bytes) else { return };
    let list = serde_json::to_string(&messages).unwrap();
    let serialized = format!(r#"{{"code":0,"msgInfoList":{list}}}"#);
    assert_eq!(answer::received_list(serialized.as_bytes()), Ok(messages));
}
