//! The real client against the real emulator.

use std::time::{Duration, Instant};

use crate::common::{block_on, client, client_with, emulator, free_port, left_in};
use hapax::cmq::{CmqError, Credentials, ErrorClass};
use hapax::emulator::{Emulator, EmulatorOptions};

#[test]
fn messages_are_sent_received_and_deleted_one_by_one_and_in_batches() {
    block_on(async {
        let emulator = emulator(&["q"]);
        let client = client(&emulator.endpoint());
        let id = client.send_message("q", "@a=1&b é😀+%", 0).await.unwrap();
        let message = client.receive_message("q", 0).await.unwrap().unwrap();
        assert_eq!(
            (message.msg_id, str::from_utf8(&message.msg_body).unwrap()),
            (id, "@a=1&b é😀+%")
        );
        assert_eq!(message.next_visible_time - message.enqueue_time, 30);
        client.delete_message("q", &message.receipt_handle).await.unwrap();
        let bodies: Vec<String> = (0..16).map(|n| format!("body {n}")).collect();
        let bodies: Vec<&str> = bodies.iter().map(String::as_str).collect();
        let ids = client.batch_send_message("q", &bodies, 0).await.unwrap();
        let messages = client.batch_receive_message("q", 16, 0).await.unwrap();
        assert_eq!(messages.iter().map(|m| m.msg_id.clone()).collect::<Vec<_>>(), ids);
        let handles: Vec<&str> = messages.iter().map(|m| m.receipt_handle.as_str()).collect();
        assert_eq!(client.batch_delete_message("q", &handles).await.unwrap(), []);
        let failures = client.batch_delete_message("q", &handles).await.unwrap();
        assert_eq!(failures.len(), 16, "all receipt handles are now invalid");
        assert_eq!(left_in(&emulator, "q"), 0);
        assert_eq!(client.receive_message("q", 0).await.unwrap(), None);
        assert_eq!(client.batch_receive_message("q", 16, 0).await.unwrap(), []);
        assert_eq!(client.query_queue_route("q").await.unwrap(), [emulator.endpoint()]);
    });
}

#[test]
fn a_long_poll_returns_as_soon_as_a_message_arrives() {
    block_on(async {
        let emulator = emulator(&["q:visibility_timeout=1"]);
        let client = client(&emulator.endpoint());
        let (received, sent) = tokio::join!(client.receive_message("q", 20), async {
            client.receive_message("q", 0).await.unwrap();
            client.send_message("q", "x", 0).await.unwrap();
            Instant::now()
        });
        assert!(received.unwrap().is_some());
        assert!(sent.elapsed() < Duration::from_secs(10));
        // A poll also returns when a visibility timeout or a delivery delay ends.
        assert!(client.receive_message("q", 20).await.unwrap().is_some());
        client.send_message("q", "y", 1).await.unwrap();
        let message = client.receive_message("q", 20).await.unwrap().unwrap();
        assert!(["x", "y"].contains(&str::from_utf8(&message.msg_body).unwrap()));
    });
}

#[test]
fn api_errors_have_the_right_code_and_class() {
    block_on(async {
        let emulator = emulator(&["q"]);
        let client = client(&emulator.endpoint());
        let other = Credentials::new("AKIDtest".into(), "wrong".to_owned().into(), None);
        let wrong_key = client_with(&emulator.endpoint(), other);
        let token = Some("t".to_owned().into());
        let with_token =
            Credentials::new("AKIDtest".into(), "test-secret-key".to_owned().into(), token);
        let with_token = client_with(&emulator.endpoint(), with_token);
        for (result, code, class) in [
            (client.send_message("none", "x", 0).await, 4440, ErrorClass::NoSuchQueue),
            (client.send_message("1", "x", 0).await, 4000, ErrorClass::Permanent),
            (client.send_message("q", "", 0).await, 4000, ErrorClass::Permanent),
            (client.send_message("q", "x", 99_999).await, 4000, ErrorClass::Permanent),
            (wrong_key.send_message("q", "x", 0).await, 4100, ErrorClass::Authentication),
            (with_token.send_message("q", "x", 0).await, 4100, ErrorClass::Authentication),
        ] {
            let error = result.unwrap_err();
            let given = match &error {
                CmqError::Api { code, .. } => *code,
                other => panic!("{other}"),
            };
            assert_eq!((given, error.class()), (code, class), "{error}");
            assert!(!error.is_retryable());
        }
        let too_long = "x".repeat((1 << 20) + 1);
        assert!(client.send_message("q", &too_long, 0).await.is_err());
        let error = client.delete_message("q", "nonsense").await.unwrap_err();
        assert!(error.to_string().contains("4000"), "{error}");
        assert_eq!(left_in(&emulator, "q"), 0);
    });
}

#[test]
fn a_refused_connection_is_retryable_and_names_the_endpoint() {
    block_on(async {
        let port = free_port();
        let error = client(&format!("http://127.0.0.1:{port}"))
            .send_message("q", "x", 0)
            .await
            .unwrap_err();
        assert!(error.is_retryable());
        let text = error.to_string();
        assert!(text.contains(&format!("127.0.0.1:{port}")) && text.contains("refused"), "{text}");
    });
}

#[test]
fn a_name_that_does_not_resolve_is_a_retryable_error() {
    block_on(async {
        let client = client("http://no-such-host.invalid");
        let error = client.send_message("q", "x", 0).await.unwrap_err();
        assert!(error.is_retryable(), "{error}");
    });
}

#[test]
fn raw_requests_in_sdk_format_are_handled() {
    block_on(async {
        let emulator = Emulator::start(EmulatorOptions {
            listen: ([127, 0, 0, 1], 0).into(),
            credentials: None,
            queues: vec!["q".parse().unwrap()],
            topics: vec!["t:q=red".parse().unwrap()],
        })
        .unwrap();
        let endpoint = emulator.endpoint();
        let http = reqwest::Client::new();
        let get = async |query: &str| -> serde_json::Value {
            let response =
                http.get(format!("{endpoint}/v2/index.php?{query}")).send().await.unwrap();
            assert_eq!(response.status(), 200);
            serde_json::from_slice(&response.bytes().await.unwrap()).unwrap()
        };
        // A form without Content-Type, at either path, with an unknown parameter.
        let form = "Action=BatchSendMessage&queueName=q&msgBody.0=a&msgBody.1=b&UserX=1";
        for path in ["/", "/v2/index.php"] {
            let response = http.post(format!("{endpoint}{path}")).body(form).send().await.unwrap();
            let text = String::from_utf8(response.bytes().await.unwrap().to_vec()).unwrap();
            assert!(text.contains("\"code\":0"), "{text}");
        }
        assert_eq!(left_in(&emulator, "q"), 4);
        for (query, code, module) in [
            ("Action=ReceiveMessage", 4000, "(10390)"),
            ("queueName=q", 4000, "(10390)"),
            ("Action=Nonsense", 4000, "(10280)"),
            ("Action=BatchSendMessage&queueName=q&msgBody.1=a&msgBody.3=b", 4000, "(10380)"),
            ("Action=BatchReceiveMessage&queueName=q&numOfMsg=17", 4000, "(10350)"),
            ("Action=BatchReceiveMessage&queueName=q&numOfMsg=x", 4000, "(10360)"),
            ("Action=BatchReceiveMessage&queueName=q", 4000, "(10390)"),
            ("Action=CreateQueue&queueName=q&visibilityTimeout=5", 4000, "(10110)"),
            ("Action=SetQueueAttributes&queueName=q&visibilityTimeout=0", 4000, "(10350)"),
            ("Action=RewindQueue&queueName=q&startConsumeTime=0", 4000, "(10110)"),
            ("Action=DeleteQueue&queueName=none", 4440, "queue is not existed"),
            ("Action=PublishMessage&topicName=none&msgBody=x", 4440, "topic is not existed"),
            (
                "Action=PublishMessage&topicName=t&msgBody=x&msgTag.1=longer-than-sixteen",
                4000,
                "(10350)",
            ),
            (
                "Action=PublishMessage&topicName=t&msgBody=x&msgTag.1=a&msgTag.2=b&msgTag.3=c&msgTag.4=d&msgTag.5=e&msgTag.6=f",
                4000,
                "(10350)",
            ),
        ] {
            let response = get(query).await;
            assert_eq!(response["code"], code, "{query}: {response}");
            assert!(response["message"].as_str().unwrap().contains(module), "{query}: {response}");
        }
        assert_eq!(
            get("Action=PublishMessage&topicName=t&msgBody=x&msgTag.1=red").await["code"],
            0
        );
        assert_eq!(left_in(&emulator, "q"), 5);
        let subscribe =
            "Action=Subscribe&topicName=t&subscriptionName=s&endpoint=q&bindingKey.1=order.*";
        assert_eq!(get(subscribe).await["code"], 0);
        for (key, code) in [("order.paid", 0), ("order.paid.twice", 6030)] {
            let publish = format!("Action=PublishMessage&topicName=t&msgBody=x&routingKey={key}");
            assert_eq!(get(&publish).await["code"], code);
        }
        assert_eq!(left_in(&emulator, "q"), 6);
        let created =
            get("Action=CreateQueue&queueName=new&visibilityTimeout=5&rewindSeconds=60").await;
        assert_eq!(created["code"], 0, "{created}");
        let set =
            get("Action=SetQueueAttributes&queueName=new&pollingWaitSeconds=0&visibilityTimeout=7")
                .await;
        assert_eq!(set["code"], 0, "{set}");
        let attributes = get("Action=GetQueueAttributes&queueName=new").await;
        assert_eq!(
            (&attributes["visibilityTimeout"], &attributes["rewindSeconds"]),
            (&7.into(), &60.into())
        );
        let list = get("Action=ListQueue&limit=1&offset=0").await;
        assert_eq!(
            (&list["totalCount"], &list["queueList"][0]["queueName"]),
            (&2.into(), &"new".into())
        );
        assert_eq!(get("Action=SendMessage&queueName=new&msgBody=x").await["code"], 0);
        let received = get("Action=ReceiveMessage&queueName=new").await;
        let handle: String = url::form_urlencoded::byte_serialize(
            received["receiptHandle"].as_str().unwrap().as_bytes(),
        )
        .collect();
        let deleted =
            get(&format!("Action=DeleteMessage&queueName=new&receiptHandle={handle}")).await;
        assert_eq!(deleted["code"], 0, "{deleted}");
        assert_eq!(
            get("Action=ReceiveMessage&queueName=new").await["message"],
            "(10200)no message"
        );
        assert_eq!(get("Action=RewindQueue&queueName=new&startConsumeTime=0").await["code"], 0);
        assert_eq!(get("Action=ReceiveMessage&queueName=new").await["msgId"], received["msgId"]);
        assert_eq!(get("Action=DeleteQueue&queueName=new").await["code"], 0);
        assert_eq!(get("Action=ReceiveMessage&queueName=new").await["code"], 4440);
    });
}

#[test]
fn an_abandoned_poll_consumes_no_message() {
    block_on(async {
        let emulator = emulator(&["q"]);
        let client = client(&emulator.endpoint());
        for _ in 0..5 {
            let poll = client.with_own_connections();
            let poll = tokio::spawn(async move { poll.receive_message("q", 20).await });
            let before = emulator.requests();
            crate::common::eventually("polling starts", || emulator.requests() > before).await;
            poll.abort();
            assert!(poll.await.is_err());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
        client.send_message("q", "x", 0).await.unwrap();
        assert!(client.receive_message("q", 1).await.unwrap().is_some());
    });
}
