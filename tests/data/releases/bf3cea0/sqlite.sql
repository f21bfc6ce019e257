BEGIN TRANSACTION;
CREATE TABLE account (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL);
INSERT INTO account VALUES(1,120);
CREATE TABLE audit (event_id TEXT NOT NULL);
INSERT INTO audit VALUES('订单-一');
INSERT INTO audit VALUES(' Ab 5% ');
INSERT INTO audit VALUES('中/x');
INSERT INTO audit VALUES('1200');
INSERT INTO audit VALUES('123456789012345678901234567890');
INSERT INTO audit VALUES('001200');
INSERT INTO audit VALUES('numbers');
INSERT INTO audit VALUES('strings');
INSERT INTO audit VALUES('keys');
INSERT INTO audit VALUES('embedded');
INSERT INTO audit VALUES('null');
INSERT INTO audit VALUES('typed');
INSERT INTO audit VALUES('base64-中');
INSERT INTO audit VALUES('gz A1');
INSERT INTO audit VALUES('0 70');
INSERT INTO audit VALUES('a%20b c');
INSERT INTO audit VALUES('a b%20c');
INSERT INTO audit VALUES('a%2520b c');
INSERT INTO audit VALUES('广州/1 a+b#');
INSERT INTO audit VALUES(' x');
INSERT INTO audit VALUES('x ');
INSERT INTO audit VALUES(' ');
INSERT INTO audit VALUES('/shop%20a 1');
INSERT INTO audit VALUES('/shop%20a 2');
INSERT INTO audit VALUES('/shop%20a 3');
INSERT INTO audit VALUES('/shop%20a 4');
INSERT INTO audit VALUES('/shop%20a 5');
INSERT INTO audit VALUES('w 1');
INSERT INTO audit VALUES('500');
INSERT INTO audit VALUES('order-1');
INSERT INTO audit VALUES('订单 2');
CREATE TABLE IF NOT EXISTS "hapax_migration" (version VARCHAR(50) NOT NULL PRIMARY KEY);
INSERT INTO hapax_migration VALUES('20261201000001');
INSERT INTO hapax_migration VALUES('20261202000001');
INSERT INTO hapax_migration VALUES('20261217000001');
INSERT INTO hapax_migration VALUES('20261218000001');
INSERT INTO hapax_migration VALUES('20261218000002');
INSERT INTO hapax_migration VALUES('20261218000003');
CREATE TABLE held_message (
    id             INTEGER   NOT NULL PRIMARY KEY AUTOINCREMENT,
    consumer       TEXT      NOT NULL,
    queue          TEXT      NOT NULL,
    -- Copies of one message, or of one event, fold into one row.
    hold_key       BLOB      NOT NULL CHECK (length(hold_key) = 32),
    message_id     TEXT      NOT NULL,
    event_id       TEXT,
    event_type     TEXT,
    reason         TEXT      NOT NULL,
    detail         TEXT      NOT NULL,
    body           BLOB      NOT NULL,
    copies         BIGINT    NOT NULL DEFAULT 1,
    enqueued_at    TIMESTAMP,
    first_held_at  TIMESTAMP NOT NULL,
    last_held_at   TIMESTAMP NOT NULL, tries INTEGER NOT NULL DEFAULT 0, next_try TIMESTAMP, failing_since TIMESTAMP, cause BIGINT NOT NULL DEFAULT 0,
    UNIQUE (consumer, queue, hold_key)
);
INSERT INTO held_message VALUES(1,'积分-service','native',X'b2a904f31c0a22deeccb4c203c27ccb05afd2a96097db7c29cdffd5237263697','Msg-00000025','points-1','points.awarded','conflict','the event "points-1" was applied before with another type, payload or time: its digest was da3553b2c4f1f1f869e09d4a8548a480 and is df92d1d970564aa29b4bbc2a61b0d503 now',X'7b226576656e745f6964223a22706f696e74732d31222c226576656e745f74797065223a22706f696e74732e61776172646564222c227061796c6f6164223a7b226163636f756e745f6964223a312c22706f696e7473223a39397d7d',1,'2026-12-25 02:29:56','2026-12-25 02:29:56.803047913','2026-12-25 02:29:56.803047913',0,NULL,NULL,2554259984316217);
INSERT INTO held_message VALUES(2,'积分-service','native',X'b2900e65d5a2380919be3907a3b4e40a2078feff8e013ba595b9f96375f5750f','Msg-00000026',NULL,NULL,'malformed','not JSON: expected ident at line 1 column 3',X'206e6f74204a534f4e3a20e4bda0e5a5bd20',1,'2026-12-25 02:29:56','2026-12-25 02:29:57.050726868','2026-12-25 02:29:57.050726868',0,NULL,NULL,-2723927718520351195);
INSERT INTO held_message VALUES(3,'积分-service','native',X'e0ff3a322fd6cbf158015984ea8bcfa1b369e4b1336f46dd709db03678fa154d','Msg-00000027','rejected-1','points.awarded','rejected','the payload has no /points',X'7b226576656e745f6964223a2272656a65637465642d31222c226576656e745f74797065223a22706f696e74732e61776172646564222c227061796c6f6164223a7b226163636f756e745f6964223a317d7d',1,'2026-12-25 02:29:57','2026-12-25 02:29:57.302120231','2026-12-25 02:29:57.302120231',0,NULL,NULL,-3972826330180990503);
INSERT INTO held_message VALUES(4,'积分-service','native',X'2f0fe7f8fff1241847af02504bcf7f2d88a901a54367359a381253a747007ac1','Msg-00000028','in-hand-1','points.awarded','in_hand','the payload has no /points; a correction failed: statement 1 changed 0 rows instead of 1',X'7b226576656e745f6964223a22696e2d68616e642d31222c226576656e745f74797065223a22706f696e74732e61776172646564222c227061796c6f6164223a7b226163636f756e745f6964223a317d7d',1,'2026-12-25 02:29:57','2026-12-25 02:29:57.601038113','2026-12-25 02:29:57.601038113',0,NULL,NULL,-883739140195405555);
INSERT INTO held_message VALUES(5,'积分-service','native',X'34d66482b557d0dd998d6ccfa9854d668b2ede1e751a6283f300ce2d41aa4d1e','Msg-00000029','unknown-1','user.created','unknown_type','no applier here for the event type "user.created"',X'65794a6c646d5675644639705a434936496e567561323576643234744d534973496d56325a57353058335235634755694f694a31633256794c6d4e795a5746305a5751694c434a7759586c736232466b496a7037497557516a534936497561646a7557626d794a3966513d3d',1,'2026-12-25 02:29:57','2026-12-25 02:29:57.900114373','2026-12-25 02:29:57.900114373',0,'2026-12-25 02:29:57.900114373',NULL,3601271705409229749);
INSERT INTO held_message VALUES(6,'积分-service','native',X'962e246bb16d7137e2663fa875501794fef6af7cdc0aa07176a9a35d0656682a','Msg-0000002A','paused-1','coupon.issued','paused','not tried yet: its type is paused (`hapax pause` says by whom)',X'7b226576656e745f6964223a227061757365642d31222c226576656e745f74797065223a22636f75706f6e2e697373756564222c227061796c6f6164223a7b20226e223a20312e30207d7d',1,'2026-12-25 02:29:58','2026-12-25 02:29:58.161253775','2026-12-25 02:29:58.161253775',0,'2026-12-25 02:29:58.161253775',NULL,316537894749549477);
INSERT INTO held_message VALUES(7,'积分-service','native',X'18e8879febf013051af52d7e923a7c90de80f5f8eddaa4e4e6a00d79eccf85e4','Msg-0000002B','failing-1','bonus.granted','failing','statement 1 changed 0 rows instead of 1',X'7b226576656e745f6964223a226661696c696e672d31222c226576656e745f74797065223a22626f6e75732e6772616e746564222c227061796c6f6164223a7b226163636f756e745f6964223a322c22706f696e7473223a377d7d',1,'2026-12-25 02:29:58','2026-12-25 02:29:59.000666753','2026-12-25 02:29:59.000666753',0,'2026-12-25 02:30:00.000666753','2026-12-25 02:29:59.000666753',843802366567114768);
CREATE TABLE IF NOT EXISTS "held_decision" (
    id           INTEGER   NOT NULL PRIMARY KEY AUTOINCREMENT,
    held_id      BIGINT    NOT NULL,
    consumer     TEXT      NOT NULL,
    queue        TEXT      NOT NULL,
    message_id   TEXT      NOT NULL,
    event_id     TEXT,
    event_type   TEXT,
    reason       TEXT      NOT NULL,
    detail       TEXT      NOT NULL,
    copies       BIGINT    NOT NULL,
    body_digest  BLOB      NOT NULL CHECK (length(body_digest) = 32),
    decided_by TEXT      NOT NULL,
    note         TEXT      NOT NULL,
    decided_at TIMESTAMP NOT NULL
, decision TEXT NOT NULL DEFAULT 'dismissed', payload TEXT);
INSERT INTO held_decision VALUES(1,8,'积分-service','native','Msg-0000002C','discarded-1','points.awarded','rejected','the payload has no /points',1,X'bececd85e546a78384b7817edcb33161c5ba3641f9859602b6a2c33f86082795','operator','已人工退款','2026-12-25 02:30:00.851406743','settled',NULL);
INSERT INTO held_decision VALUES(2,10,'积分-service','native','Msg-0000002E','points-1','points.awarded','conflict','the event "points-1" was applied before with another type, payload or time: its digest was da3553b2c4f1f1f869e09d4a8548a480 and is a31cdd122e5cab3e59ec0b21f9cdcbb2 now',1,X'5b59e87fe4c79e22bfe11b107b326d323504a649161c1566a0189004d2b32631','operator','已人工退款','2026-12-25 02:30:00.859660827','dismissed',NULL);
INSERT INTO held_decision VALUES(3,9,'积分-service','native','Msg-0000002D','corrected-1','points.awarded','rejected','the payload has no /points',1,X'8175dff9f91f0f4e29a3b6faddbc61098f0f89983ca89cb0eddee958f53c9f97','operator','points were missing','2026-12-25 02:30:00.919782988','corrected','{"account_id":1,"points":100}');
INSERT INTO held_decision VALUES(4,6,'积分-service','billing','17442d219da33d4fa385cb0b3c19d741','订单 2','order.paid','billing','http://127.0.0.1:40971 answered 422 Unprocessable Entity: ',1,X'b200902cb027a7bb3012e532bc2437af6da712242117e0a41193fd4751117461','operator','billed manually','2026-12-25 02:30:01.055396094','unsent',NULL);
CREATE TABLE processed_event (
    id           INTEGER NOT NULL PRIMARY KEY,
    -- Of consumer and event id.
    event_key    BLOB    NOT NULL UNIQUE,
    digest       BLOB    NOT NULL,
    -- As in processed_event_type.
    event_type   INTEGER NOT NULL,
    processed_at INTEGER NOT NULL,
    occurred_at  INTEGER,
    -- The time that is fixed with the event's id; rows without one are never purged.
    event_time   INTEGER,
    message_id   TEXT    NOT NULL
);
INSERT INTO processed_event VALUES(1,X'9062a506bf9fea510376122dfb5988dc',X'c7c724dc19e8bd79f38798d41e157509',-1779034905,1798165793119675,1772321400000000,NULL,'Msg-00000005');
INSERT INTO processed_event VALUES(2,X'66ec0d33a99bdf24ae51ce81bf715701',X'b43f27ba4736add1fba6484accd17c45',-192154359,1798165793185227,NULL,NULL,'Msg-00000006');
INSERT INTO processed_event VALUES(3,X'4cd163465d5b8048b0e611835b517fd9',X'09d564b6d5deb2a243ee276008739a35',1237311933,1798165793225426,NULL,NULL,'Msg-00000007');
INSERT INTO processed_event VALUES(4,X'f430e3dca91a04f24205112bebd29299',X'4a7bddac841b3df3c1b56d800e215759',1237311933,1798165793268406,NULL,NULL,'Msg-00000008');
INSERT INTO processed_event VALUES(5,X'd0811c67e5b0610c4d36f21d19221d42',X'd1f364b390697966dd830a5ee0028c55',1237311933,1798165793306525,NULL,NULL,'Msg-00000009');
INSERT INTO processed_event VALUES(6,X'7938fb5852f34f21ae35867fff7c7df7',X'72161455932503f52bd95e8dc33ffd8f',1237311933,1798165793370814,NULL,NULL,'Msg-0000000A');
INSERT INTO processed_event VALUES(7,X'3b2c5117fd252d5ea2da352982cffb26',X'b0278267424e8e43ccb0b3d6394e2e35',1237311933,1798165793423216,NULL,NULL,'Msg-0000000B');
INSERT INTO processed_event VALUES(8,X'c414bf08799e0f1ed64067e290158c0b',X'8093f66abd07fdddb2699ce88d7132e2',1237311933,1798165793468411,NULL,NULL,'Msg-0000000C');
INSERT INTO processed_event VALUES(9,X'222ff3ce6061db69eda7e14b219559c6',X'e7070b4e3a43d539e8e0ff6568a2e246',1237311933,1798165793555262,NULL,NULL,'Msg-0000000D');
INSERT INTO processed_event VALUES(10,X'd06057c72c40a3a9d50c4de3873211d8',X'608c8b5002a2727d17a88b7df21c4a54',1237311933,1798165793641660,NULL,NULL,'Msg-0000000E');
INSERT INTO processed_event VALUES(11,X'855462b9f3ab8ac4ef890f3952719213',X'17be603a07a65aeaaf61065a03ede766',1237311933,1798165793768503,NULL,NULL,'Msg-0000000F');
INSERT INTO processed_event VALUES(12,X'2cdf7c0c07a51545d3c35723b7aa8580',X'3a3630724c1bc9781c8592015b4721b6',1237311933,1798165793849224,NULL,NULL,'Msg-00000010');
INSERT INTO processed_event VALUES(13,X'ced6643f5c021213306005860f214b5b',X'2f38c1061d013b9a9e920aaf1d4e51fe',1237311933,1798165793905743,NULL,NULL,'Msg-00000011');
INSERT INTO processed_event VALUES(14,X'f0c2cf6035572b31c06bd32c0bb31858',X'42a24d1631d685b65b66bfc77e8e3611',1237311933,1798165793998243,NULL,NULL,'Msg-00000012');
INSERT INTO processed_event VALUES(15,X'8008a50f3215b570ab2a93ff965d5412',X'a82ea3110d9c30f75fecfd3d4b96c306',1237311933,1798165794283550,NULL,NULL,'Msg-00000013');
INSERT INTO processed_event VALUES(16,X'9ed68b97e10a0f13f44be1c0ea1bb0f7',X'40d1a5a25e6a980dd4a3685be6d7d21e',1237311933,1798165794347391,NULL,NULL,'Msg-00000014');
INSERT INTO processed_event VALUES(17,X'9304005b7c1c1078029422c4a6053d29',X'ef5c2346acee9606163ff09d4028fb37',1237311933,1798165794617980,NULL,NULL,'Msg-00000015');
INSERT INTO processed_event VALUES(18,X'f1b3831f7b3cf87205e3dacfe8952044',X'e1b274d74748243616ddcb0fb57e3c03',1237311933,1798165794902010,NULL,NULL,'Msg-00000016');
INSERT INTO processed_event VALUES(19,X'b904e03fd7c49de29a803bdc7b41ae0e',X'835b6420375975892154a898ee8ff920',1237311933,1798165795146219,NULL,NULL,'Msg-00000017');
INSERT INTO processed_event VALUES(20,X'f926fdec8947ae5573dccc091f1c0773',X'a6b73cdfadf8c7d6605f5fa2953a2c50',1237311933,1798165795178978,NULL,NULL,'Msg-00000018');
INSERT INTO processed_event VALUES(21,X'bdc346ea0a89cb210792c2c2770eb180',X'28f609ca399bb53821c4221c428f273a',1237311933,1798165795465566,NULL,NULL,'Msg-00000019');
INSERT INTO processed_event VALUES(22,X'b4fa3c454757bb1e9b4ffaebe22ec820',X'be09f5c0ced77b4568b84922812ac049',1237311933,1798165795553143,NULL,NULL,'Msg-0000001A');
INSERT INTO processed_event VALUES(23,X'8b9ff6e1ed427fff49b452dcdb249a22',X'71e4785489dbd106ffa394b8aa48ad3a',1237311933,1798165795643662,NULL,NULL,'Msg-0000001B');
INSERT INTO processed_event VALUES(24,X'0df2a4ffe9f79f47f4fabaea9cd507d2',X'b441c2403bc983e3b7763cb6db2f121a',1237311933,1798165795885204,1772323200000000,NULL,'Msg-0000001C');
INSERT INTO processed_event VALUES(25,X'f82a2b9d3f813594d1233168a58b958c',X'abc4dd41bcb52c89817c7e615a1ded08',1237311933,1798165795932831,NULL,NULL,'Msg-0000001D');
INSERT INTO processed_event VALUES(26,X'3db2d35c46870f57069acb6b677d3919',X'9c6e6d90d5a017e11ffd4e32d9620f3c',1237311933,1798165795982195,NULL,NULL,'Msg-0000001E');
INSERT INTO processed_event VALUES(27,X'12bcbcf5a70178570442b9b3981a2aca',X'5843927f2c88ca9c0b51ed2dc219f373',1237311933,1798165796267824,NULL,NULL,'Msg-0000001F');
INSERT INTO processed_event VALUES(28,X'066613a845c380972e4c6ea7912a9466',X'b72fcab1049cad1fa977db898f4fe3a7',1237311933,1798165796348837,NULL,NULL,'Msg-00000020');
INSERT INTO processed_event VALUES(29,X'eec3740e4711ef840e6209401ea2f691',X'a59e614265fa1b819e151e398a1afd8b',1237311933,1798165796430032,NULL,NULL,'Msg-00000021');
INSERT INTO processed_event VALUES(30,X'45eab3ade92577bcf004377faec0f361',X'077745ba3e097cdb14e6b04fd13e13ab',1237311933,1798165796493347,NULL,NULL,'Msg-00000022');
INSERT INTO processed_event VALUES(31,X'2718403c5e1eadb3d6f77aec4d282c89',X'40b215c6013f7231c3804f9aed78b7ab',233795619,1798165796565603,1772321400123456,1772321400123456,'Msg-00000023');
INSERT INTO processed_event VALUES(32,X'435ed0fa0717a0439d32dc9d2eb6b1bd',X'1b65260bce03e5be03d089f9c6f7e620',233795619,1798165796641009,1772321401123456,1772321401123456,'Msg-00000024');
INSERT INTO processed_event VALUES(33,X'3143e493654023468f7e93b146fc07c7',X'ebcd32ff35dd57a05240de628622bd95',-1779034905,1798165800851016,NULL,NULL,'Msg-0000002C');
INSERT INTO processed_event VALUES(34,X'e371365facd82f48c2306909a3d8a9dc',X'ed501da5f4efd3ea98e4dd2c97082907',-1779034905,1798165800918338,NULL,NULL,'Msg-0000002D');
INSERT INTO processed_event VALUES(35,X'2c1e0bf262b7e926195892dacf610efb',X'ec8dd9d69813ce3f852b24a0609d02e0',-1779034905,1798165800988931,1772321400000000,NULL,'Msg-00000005');
CREATE TABLE processed_event_payload (
    event_key BLOB NOT NULL PRIMARY KEY,
    payload   TEXT NOT NULL,
    kept_at   TIMESTAMP NOT NULL
);
INSERT INTO processed_event_payload VALUES(X'9062a506bf9fea510376122dfb5988dc','{"points":10,"account_id":1}','2026-12-25 02:29:53.123285992');
INSERT INTO processed_event_payload VALUES(X'e371365facd82f48c2306909a3d8a9dc','{"account_id":1,"points":100}','2026-12-25 02:30:00.918533096');
INSERT INTO processed_event_payload VALUES(X'2c1e0bf262b7e926195892dacf610efb','{"points":10,"account_id":1}','2026-12-25 02:30:00.989067825');
CREATE TABLE processed_event_type (
    id         INTEGER NOT NULL PRIMARY KEY,
    consumer   TEXT    NOT NULL,
    event_type TEXT    NOT NULL,
    -- Where the events' time comes from; another source would tell other times.
    event_time TEXT,
    -- Claims of events before it may be gone, so such events are never applied.
    horizon    TIMESTAMP
);
INSERT INTO processed_event_type VALUES(-1779034905,'积分-service','points.awarded',NULL,NULL);
INSERT INTO processed_event_type VALUES(-1236529203,'积分-service','coupon.issued',NULL,NULL);
INSERT INTO processed_event_type VALUES(-192154359,'积分-service','订单.创建',NULL,NULL);
INSERT INTO processed_event_type VALUES(233795619,'积分-service','order.paid','occurred_at',NULL);
INSERT INTO processed_event_type VALUES(956506615,'积分-service','bonus.granted',NULL,NULL);
INSERT INTO processed_event_type VALUES(1237311933,'积分-service','logged',NULL,NULL);
CREATE TABLE held_cause (
    id            BIGINT           NOT NULL PRIMARY KEY,
    consumer      TEXT NOT NULL,
    event_type    TEXT,
    reason        TEXT             NOT NULL,
    cause         TEXT             NOT NULL,
    messages      BIGINT           NOT NULL,
    bytes         BIGINT           NOT NULL,
    first_held_at TIMESTAMP        NOT NULL,
    last_held_at  TIMESTAMP        NOT NULL
);
INSERT INTO held_cause VALUES(2554259984316217,'积分-service','points.awarded','conflict','the event … was applied before with another type, payload or time: its digest was … and is … now',1,92,'2026-12-25 02:29:56.803047913','2026-12-25 02:29:59.851489506');
INSERT INTO held_cause VALUES(-2723927718520351195,'积分-service',NULL,'malformed','not JSON: expected ident at line … column …',1,18,'2026-12-25 02:29:57.050726868','2026-12-25 02:29:57.051522308');
INSERT INTO held_cause VALUES(-3972826330180990503,'积分-service','points.awarded','rejected','the payload has no /points',1,82,'2026-12-25 02:29:57.302120231','2026-12-25 02:29:59.603921730');
INSERT INTO held_cause VALUES(3601271705409229749,'积分-service','user.created','unknown_type','no applier here for the event type "user.created"',1,108,'2026-12-25 02:29:57.900114373','2026-12-25 02:29:57.900791722');
INSERT INTO held_cause VALUES(316537894749549477,'积分-service','coupon.issued','paused','not tried yet: its type is paused (… says by whom)',1,75,'2026-12-25 02:29:58.161253775','2026-12-25 02:29:58.161899024');
INSERT INTO held_cause VALUES(843802366567114768,'积分-service','bonus.granted','failing','statement … changed 0 rows instead of …',1,91,'2026-12-25 02:29:59.000666753','2026-12-25 02:29:59.001431465');
INSERT INTO held_cause VALUES(-883739140195405555,'积分-service','points.awarded','in_hand','the payload has no /points; a correction failed: statement … changed 0 rows instead of …',1,81,'2026-12-25 02:29:57.601038113','2026-12-25 02:30:00.831450364');
CREATE TABLE hapax_paused (
    consumer  TEXT NOT NULL,
    subject   TEXT NOT NULL,
    paused_by TEXT             NOT NULL,
    paused_at TIMESTAMP        NOT NULL,
    PRIMARY KEY (consumer, subject)
);
INSERT INTO hapax_paused VALUES('积分-service','target/shipping','operator','2026-12-25 02:29:52.797610910');
INSERT INTO hapax_paused VALUES('积分-service','type/coupon.issued','operator','2026-12-25 02:29:52.822301749');
CREATE TABLE hapax_tables (version INTEGER NOT NULL PRIMARY KEY);
INSERT INTO hapax_tables VALUES(6);
CREATE TABLE outbox_message (
    id           INTEGER   NOT NULL PRIMARY KEY AUTOINCREMENT,
    -- Of consumer, event id, target, and the message's number among the event's: the same whenever it is sent.
    message_key  BLOB      NOT NULL,
    consumer     TEXT      NOT NULL,
    target       TEXT      NOT NULL,
    event_id     TEXT      NOT NULL,
    event_type   TEXT      NOT NULL,
    -- Messages of one are sent one after the other.
    ordering_key TEXT,
    -- JSON text.
    payload      TEXT      NOT NULL,
    -- When the event happened that sends it.
    occurred_at  TIMESTAMP,
    created_at   TIMESTAMP NOT NULL,
    next_try     TIMESTAMP,
    tries        INTEGER   NOT NULL DEFAULT 0,
    detail       TEXT      NOT NULL DEFAULT ''
, traceparent TEXT);
INSERT INTO outbox_message VALUES(1,X'bd973358689d7aa1e60e9f53660ee765','积分-service','shipping','order-1','logged','1','{"account_id":1,"points":15}','2026-02-28 23:30:00.123456','2026-12-25 02:29:56.566414233','2026-12-25 02:29:56.566462683',0,'',NULL);
INSERT INTO outbox_message VALUES(2,X'2fb6c707f6c3c3f4e0f549b66761a736','积分-service','billing','order-1','order.paid',NULL,'{"account_id":1,"points":15}','2026-02-28 23:30:00.123456','2026-12-25 02:29:56.566414233',NULL,1,'http://127.0.0.1:40971 answered 422 Unprocessable Entity: ',NULL);
INSERT INTO outbox_message VALUES(3,X'1fab4c96a267112d403f51a15d2fa12d','积分-service','shipping','order-1','logged',NULL,'[1]','2026-02-28 23:30:00.123456','2026-12-25 02:29:56.566414233','2026-12-25 02:29:56.566462683',0,'',NULL);
INSERT INTO outbox_message VALUES(4,X'37559277f88962ad2cfb7a1a93b24c24','积分-service','shipping','order-1','logged',NULL,'[2]','2026-02-28 23:30:00.123456','2026-12-25 02:29:56.566414233','2026-12-25 02:29:56.566462683',0,'',NULL);
INSERT INTO outbox_message VALUES(5,X'3e973eadb4e53363d0f19e32fda8244d','积分-service','shipping','订单 2','logged','2','{"account_id":2,"points":3}','2026-02-28 23:30:01.123456','2026-12-25 02:29:56.641441829','2026-12-25 02:29:56.641490360',0,'',NULL);
INSERT INTO outbox_message VALUES(7,X'9b0ed9a9fb26c19513a008b4f417cd44','积分-service','shipping','订单 2','logged',NULL,'[1]','2026-02-28 23:30:01.123456','2026-12-25 02:29:56.641441829','2026-12-25 02:29:56.641490360',0,'',NULL);
INSERT INTO outbox_message VALUES(8,X'6a9020d28aea6af2537fe0b8481e4974','积分-service','shipping','订单 2','logged',NULL,'[2]','2026-02-28 23:30:01.123456','2026-12-25 02:29:56.641441829','2026-12-25 02:29:56.641490360',0,'',NULL);
CREATE TABLE hapax_activity (
    id       INTEGER   NOT NULL PRIMARY KEY,
    consumer TEXT      NOT NULL,
    action   TEXT      NOT NULL,
    subject  TEXT      NOT NULL,
    done_by  TEXT      NOT NULL,
    note     TEXT      NOT NULL,
    done_at  TIMESTAMP NOT NULL
);
INSERT INTO hapax_activity VALUES(1,'积分-service','paused','target/shipping','operator','','2026-12-25 02:29:52.797709845');
INSERT INTO hapax_activity VALUES(2,'积分-service','paused','type/coupon.issued','operator','','2026-12-25 02:29:52.822391557');
INSERT INTO hapax_activity VALUES(3,'积分-service','applied again','points-1','operator','replay','2026-12-25 02:30:00.989937645');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('outbox_message',8);
INSERT INTO sqlite_sequence VALUES('held_message',10);
INSERT INTO sqlite_sequence VALUES('held_decision',4);
CREATE INDEX held_message_event ON held_message (consumer, event_id);
CREATE INDEX processed_event_time ON processed_event (event_type, event_time) WHERE event_time IS NOT NULL;
CREATE INDEX processed_event_payload_age ON processed_event_payload (kept_at);
CREATE INDEX held_decision_event ON held_decision (consumer, event_id);
CREATE INDEX held_message_next ON held_message (consumer, event_type, next_try);
CREATE INDEX held_message_cause ON held_message (consumer, cause);
CREATE INDEX held_message_age ON held_message (consumer, first_held_at);
CREATE INDEX held_cause_consumer ON held_cause (consumer);
CREATE INDEX outbox_message_key ON outbox_message (message_key);
CREATE INDEX outbox_message_next ON outbox_message (consumer, target, next_try);
CREATE INDEX outbox_message_order ON outbox_message (consumer, target, ordering_key, id) WHERE ordering_key IS NOT NULL;
CREATE INDEX hapax_activity_consumer ON hapax_activity (consumer);
CREATE INDEX held_decision_consumer ON held_decision (consumer);
COMMIT;
