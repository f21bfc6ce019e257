CREATE TABLE public.account (
    id bigint NOT NULL,
    balance bigint NOT NULL
);
CREATE TABLE public.audit (
    event_id text NOT NULL
);
CREATE TABLE public.held_decision (
    id bigint NOT NULL,
    held_id bigint NOT NULL,
    consumer text NOT NULL COLLATE pg_catalog."C",
    queue text NOT NULL COLLATE pg_catalog."C",
    message_id text NOT NULL,
    event_id text COLLATE pg_catalog."C",
    event_type text COLLATE pg_catalog."C",
    reason text NOT NULL,
    detail text NOT NULL,
    copies bigint NOT NULL,
    body_digest bytea NOT NULL,
    decided_by text NOT NULL,
    note text NOT NULL,
    decided_at timestamp without time zone NOT NULL,
    decision text DEFAULT 'dismissed'::text NOT NULL,
    payload text,
    CONSTRAINT discarded_message_body_digest_check CHECK ((octet_length(body_digest) = 32))
);
ALTER TABLE public.held_decision ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.discarded_message_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.hapax_activity (
    id bigint NOT NULL,
    consumer text NOT NULL COLLATE pg_catalog."C",
    action text NOT NULL,
    subject text NOT NULL,
    done_by text NOT NULL,
    note text NOT NULL,
    done_at timestamp without time zone NOT NULL
);
ALTER TABLE public.hapax_activity ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.hapax_activity_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.hapax_migration (
    version character varying(50) NOT NULL
);
CREATE TABLE public.hapax_paused (
    consumer text NOT NULL COLLATE pg_catalog."C",
    subject text NOT NULL COLLATE pg_catalog."C",
    paused_by text NOT NULL,
    paused_at timestamp without time zone NOT NULL
);
CREATE TABLE public.hapax_tables (
    version integer NOT NULL
);
CREATE TABLE public.held_cause (
    id bigint NOT NULL,
    consumer text NOT NULL COLLATE pg_catalog."C",
    event_type text COLLATE pg_catalog."C",
    reason text NOT NULL,
    cause text NOT NULL,
    messages bigint NOT NULL,
    bytes bigint NOT NULL,
    first_held_at timestamp without time zone NOT NULL,
    last_held_at timestamp without time zone NOT NULL
);
CREATE TABLE public.held_message (
    id bigint NOT NULL,
    consumer text NOT NULL COLLATE pg_catalog."C",
    queue text NOT NULL COLLATE pg_catalog."C",
    hold_key bytea NOT NULL,
    message_id text NOT NULL,
    event_id text COLLATE pg_catalog."C",
    event_type text COLLATE pg_catalog."C",
    reason text NOT NULL,
    detail text NOT NULL,
    body bytea NOT NULL,
    copies bigint DEFAULT 1 NOT NULL,
    enqueued_at timestamp without time zone,
    first_held_at timestamp without time zone NOT NULL,
    last_held_at timestamp without time zone NOT NULL,
    tries integer DEFAULT 0 NOT NULL,
    next_try timestamp without time zone,
    failing_since timestamp without time zone,
    cause bigint DEFAULT 0 NOT NULL,
    CONSTRAINT held_message_hold_key_check CHECK ((octet_length(hold_key) = 32))
);
ALTER TABLE public.held_message ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.held_message_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.outbox_message (
    id bigint NOT NULL,
    message_key bytea NOT NULL,
    consumer text NOT NULL COLLATE pg_catalog."C",
    target text NOT NULL COLLATE pg_catalog."C",
    event_id text NOT NULL COLLATE pg_catalog."C",
    event_type text NOT NULL COLLATE pg_catalog."C",
    ordering_key text COLLATE pg_catalog."C",
    payload text NOT NULL,
    occurred_at timestamp without time zone,
    created_at timestamp without time zone NOT NULL,
    next_try timestamp without time zone,
    tries integer DEFAULT 0 NOT NULL,
    detail text DEFAULT ''::text NOT NULL,
    traceparent text
);
ALTER TABLE public.outbox_message ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.outbox_message_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.processed_event (
    processed_at timestamp without time zone NOT NULL,
    occurred_at timestamp without time zone,
    event_time timestamp without time zone,
    event_key uuid NOT NULL,
    digest uuid NOT NULL,
    event_type integer NOT NULL,
    message_id text NOT NULL
);
CREATE TABLE public.processed_event_payload (
    event_key bytea NOT NULL,
    payload text NOT NULL,
    kept_at timestamp without time zone NOT NULL
);
CREATE TABLE public.processed_event_type (
    id integer NOT NULL,
    consumer text NOT NULL COLLATE pg_catalog."C",
    event_type text NOT NULL COLLATE pg_catalog."C",
    event_time text,
    horizon timestamp without time zone
);
INSERT INTO public.account VALUES (1, 120);
INSERT INTO public.audit VALUES ('订单-一');
INSERT INTO public.audit VALUES (' Ab 5% ');
INSERT INTO public.audit VALUES ('中/x');
INSERT INTO public.audit VALUES ('1200');
INSERT INTO public.audit VALUES ('123456789012345678901234567890');
INSERT INTO public.audit VALUES ('001200');
INSERT INTO public.audit VALUES ('numbers');
INSERT INTO public.audit VALUES ('strings');
INSERT INTO public.audit VALUES ('keys');
INSERT INTO public.audit VALUES ('embedded');
INSERT INTO public.audit VALUES ('null');
INSERT INTO public.audit VALUES ('typed');
INSERT INTO public.audit VALUES ('base64-中');
INSERT INTO public.audit VALUES ('gz A1');
INSERT INTO public.audit VALUES ('0 70');
INSERT INTO public.audit VALUES ('a%20b c');
INSERT INTO public.audit VALUES ('a b%20c');
INSERT INTO public.audit VALUES ('a%2520b c');
INSERT INTO public.audit VALUES ('广州/1 a+b#');
INSERT INTO public.audit VALUES (' x');
INSERT INTO public.audit VALUES ('x ');
INSERT INTO public.audit VALUES (' ');
INSERT INTO public.audit VALUES ('/shop%20a 1');
INSERT INTO public.audit VALUES ('/shop%20a 2');
INSERT INTO public.audit VALUES ('/shop%20a 3');
INSERT INTO public.audit VALUES ('/shop%20a 4');
INSERT INTO public.audit VALUES ('/shop%20a 5');
INSERT INTO public.audit VALUES ('w 1');
INSERT INTO public.audit VALUES ('500');
INSERT INTO public.audit VALUES ('order-1');
INSERT INTO public.audit VALUES ('订单 2');
INSERT INTO public.hapax_activity OVERRIDING SYSTEM VALUE VALUES (1, '积分-service', 'paused', 'target/shipping', 'operator', '', '2026-12-25 02:29:53.382526');
INSERT INTO public.hapax_activity OVERRIDING SYSTEM VALUE VALUES (2, '积分-service', 'paused', 'type/coupon.issued', 'operator', '', '2026-12-25 02:29:53.475428');
INSERT INTO public.hapax_activity OVERRIDING SYSTEM VALUE VALUES (3, '积分-service', 'applied again', 'points-1', 'operator', 'replay', '2026-12-25 02:30:02.945012');
INSERT INTO public.hapax_migration VALUES ('20261201000001');
INSERT INTO public.hapax_migration VALUES ('20261202000001');
INSERT INTO public.hapax_migration VALUES ('20261217000001');
INSERT INTO public.hapax_migration VALUES ('20261218000001');
INSERT INTO public.hapax_migration VALUES ('20261218000002');
INSERT INTO public.hapax_migration VALUES ('20261218000003');
INSERT INTO public.hapax_paused VALUES ('积分-service', 'target/shipping', 'operator', '2026-12-25 02:29:53.379996');
INSERT INTO public.hapax_paused VALUES ('积分-service', 'type/coupon.issued', 'operator', '2026-12-25 02:29:53.475024');
INSERT INTO public.hapax_tables VALUES (6);
INSERT INTO public.held_cause VALUES (-2723927718520351195, '积分-service', NULL, 'malformed', 'not JSON: expected ident at line … column …', 1, 18, '2026-12-25 02:29:58.931644', '2026-12-25 02:29:58.932981');
INSERT INTO public.held_cause VALUES (3601271705409229749, '积分-service', 'user.created', 'unknown_type', 'no applier here for the event type "user.created"', 1, 108, '2026-12-25 02:29:59.590775', '2026-12-25 02:29:59.596061');
INSERT INTO public.held_cause VALUES (316537894749549477, '积分-service', 'coupon.issued', 'paused', 'not tried yet: its type is paused (… says by whom)', 1, 75, '2026-12-25 02:29:59.731878', '2026-12-25 02:29:59.733306');
INSERT INTO public.held_cause VALUES (843802366567114768, '积分-service', 'bonus.granted', 'failing', 'statement … changed 0 rows instead of …', 1, 91, '2026-12-25 02:30:00.685103', '2026-12-25 02:30:00.692185');
INSERT INTO public.held_cause VALUES (-883739140195405555, '积分-service', 'points.awarded', 'in_hand', 'the payload has no /points; a correction failed: statement … changed 0 rows instead of …', 1, 81, '2026-12-25 02:29:59.434934', '2026-12-25 02:30:02.677554');
INSERT INTO public.held_cause VALUES (2554259984316217, '积分-service', 'points.awarded', 'conflict', 'the event … was applied before with another type, payload or time: its digest was … and is … now', 1, 92, '2026-12-25 02:29:58.790037', '2026-12-25 02:30:01.690143');
INSERT INTO public.held_cause VALUES (-3972826330180990503, '积分-service', 'points.awarded', 'rejected', 'the payload has no /points', 1, 82, '2026-12-25 02:29:59.282372', '2026-12-25 02:30:01.28281');
INSERT INTO public.held_decision OVERRIDING SYSTEM VALUE VALUES (1, 8, '积分-service', 'native', 'Msg-0000002C', 'discarded-1', 'points.awarded', 'rejected', 'the payload has no /points', 1, '\xbececd85e546a78384b7817edcb33161c5ba3641f9859602b6a2c33f86082795', 'operator', '已人工退款', '2026-12-25 02:30:02.735581', 'settled', NULL);
INSERT INTO public.held_decision OVERRIDING SYSTEM VALUE VALUES (2, 10, '积分-service', 'native', 'Msg-0000002E', 'points-1', 'points.awarded', 'conflict', 'the event "points-1" was applied before with another type, payload or time: its digest was da3553b2c4f1f1f869e09d4a8548a480 and is a31cdd122e5cab3e59ec0b21f9cdcbb2 now', 1, '\x5b59e87fe4c79e22bfe11b107b326d323504a649161c1566a0189004d2b32631', 'operator', '已人工退款', '2026-12-25 02:30:02.744775', 'dismissed', NULL);
INSERT INTO public.held_decision OVERRIDING SYSTEM VALUE VALUES (3, 9, '积分-service', 'native', 'Msg-0000002D', 'corrected-1', 'points.awarded', 'rejected', 'the payload has no /points', 1, '\x8175dff9f91f0f4e29a3b6faddbc61098f0f89983ca89cb0eddee958f53c9f97', 'operator', 'points were missing', '2026-12-25 02:30:02.810916', 'corrected', '{"account_id":1,"points":100}');
INSERT INTO public.held_decision OVERRIDING SYSTEM VALUE VALUES (4, 6, '积分-service', 'billing', '17442d219da33d4fa385cb0b3c19d741', '订单 2', 'order.paid', 'billing', 'http://127.0.0.1:37771 answered 422 Unprocessable Entity: ', 1, '\xb200902cb027a7bb3012e532bc2437af6da712242117e0a41193fd4751117461', 'operator', 'billed manually', '2026-12-25 02:30:03.08657', 'unsent', NULL);
INSERT INTO public.held_message OVERRIDING SYSTEM VALUE VALUES (1, '积分-service', 'native', '\xb2a904f31c0a22deeccb4c203c27ccb05afd2a96097db7c29cdffd5237263697', 'Msg-00000025', 'points-1', 'points.awarded', 'conflict', 'the event "points-1" was applied before with another type, payload or time: its digest was da3553b2c4f1f1f869e09d4a8548a480 and is df92d1d970564aa29b4bbc2a61b0d503 now', '\x7b226576656e745f6964223a22706f696e74732d31222c226576656e745f74797065223a22706f696e74732e61776172646564222c227061796c6f6164223a7b226163636f756e745f6964223a312c22706f696e7473223a39397d7d', 1, '2026-12-25 02:29:58', '2026-12-25 02:29:58.790037', '2026-12-25 02:29:58.790037', 0, NULL, NULL, 2554259984316217);
INSERT INTO public.held_message OVERRIDING SYSTEM VALUE VALUES (2, '积分-service', 'native', '\xb2900e65d5a2380919be3907a3b4e40a2078feff8e013ba595b9f96375f5750f', 'Msg-00000026', NULL, NULL, 'malformed', 'not JSON: expected ident at line 1 column 3', '\x206e6f74204a534f4e3a20e4bda0e5a5bd20', 1, '2026-12-25 02:29:58', '2026-12-25 02:29:58.931644', '2026-12-25 02:29:58.931644', 0, NULL, NULL, -2723927718520351195);
INSERT INTO public.held_message OVERRIDING SYSTEM VALUE VALUES (3, '积分-service', 'native', '\xe0ff3a322fd6cbf158015984ea8bcfa1b369e4b1336f46dd709db03678fa154d', 'Msg-00000027', 'rejected-1', 'points.awarded', 'rejected', 'the payload has no /points', '\x7b226576656e745f6964223a2272656a65637465642d31222c226576656e745f74797065223a22706f696e74732e61776172646564222c227061796c6f6164223a7b226163636f756e745f6964223a317d7d', 1, '2026-12-25 02:29:59', '2026-12-25 02:29:59.282372', '2026-12-25 02:29:59.282372', 0, NULL, NULL, -3972826330180990503);
INSERT INTO public.held_message OVERRIDING SYSTEM VALUE VALUES (5, '积分-service', 'native', '\x34d66482b557d0dd998d6ccfa9854d668b2ede1e751a6283f300ce2d41aa4d1e', 'Msg-00000029', 'unknown-1', 'user.created', 'unknown_type', 'no applier here for the event type "user.created"', '\x65794a6c646d5675644639705a434936496e567561323576643234744d534973496d56325a57353058335235634755694f694a31633256794c6d4e795a5746305a5751694c434a7759586c736232466b496a7037497557516a534936497561646a7557626d794a3966513d3d', 1, '2026-12-25 02:29:59', '2026-12-25 02:29:59.590775', '2026-12-25 02:29:59.590775', 0, '2026-12-25 02:29:59.590775', NULL, 3601271705409229749);
INSERT INTO public.held_message OVERRIDING SYSTEM VALUE VALUES (6, '积分-service', 'native', '\x962e246bb16d7137e2663fa875501794fef6af7cdc0aa07176a9a35d0656682a', 'Msg-0000002A', 'paused-1', 'coupon.issued', 'paused', 'not tried yet: its type is paused (`hapax pause` says by whom)', '\x7b226576656e745f6964223a227061757365642d31222c226576656e745f74797065223a22636f75706f6e2e697373756564222c227061796c6f6164223a7b20226e223a20312e30207d7d', 1, '2026-12-25 02:29:59', '2026-12-25 02:29:59.731878', '2026-12-25 02:29:59.731878', 0, '2026-12-25 02:29:59.731878', NULL, 316537894749549477);
INSERT INTO public.held_message OVERRIDING SYSTEM VALUE VALUES (7, '积分-service', 'native', '\x18e8879febf013051af52d7e923a7c90de80f5f8eddaa4e4e6a00d79eccf85e4', 'Msg-0000002B', 'failing-1', 'bonus.granted', 'failing', 'statement 1 changed 0 rows instead of 1', '\x7b226576656e745f6964223a226661696c696e672d31222c226576656e745f74797065223a22626f6e75732e6772616e746564222c227061796c6f6164223a7b226163636f756e745f6964223a322c22706f696e7473223a377d7d', 1, '2026-12-25 02:30:00', '2026-12-25 02:30:00.685103', '2026-12-25 02:30:00.685103', 0, '2026-12-25 02:30:01.685103', '2026-12-25 02:30:00.685103', 843802366567114768);
INSERT INTO public.held_message OVERRIDING SYSTEM VALUE VALUES (4, '积分-service', 'native', '\x2f0fe7f8fff1241847af02504bcf7f2d88a901a54367359a381253a747007ac1', 'Msg-00000028', 'in-hand-1', 'points.awarded', 'in_hand', 'the payload has no /points; a correction failed: statement 1 changed 0 rows instead of 1', '\x7b226576656e745f6964223a22696e2d68616e642d31222c226576656e745f74797065223a22706f696e74732e61776172646564222c227061796c6f6164223a7b226163636f756e745f6964223a317d7d', 1, '2026-12-25 02:29:59', '2026-12-25 02:29:59.434934', '2026-12-25 02:29:59.434934', 0, NULL, NULL, -883739140195405555);
INSERT INTO public.outbox_message OVERRIDING SYSTEM VALUE VALUES (1, '\xbd973358689d7aa1e60e9f53660ee765', '积分-service', 'shipping', 'order-1', 'logged', '1', '{"account_id":1,"points":15}', '2026-02-28 23:30:00.123456', '2026-12-25 02:29:58.511946', '2026-12-25 02:29:58.512631', 0, '', NULL);
INSERT INTO public.outbox_message OVERRIDING SYSTEM VALUE VALUES (3, '\x1fab4c96a267112d403f51a15d2fa12d', '积分-service', 'shipping', 'order-1', 'logged', NULL, '[1]', '2026-02-28 23:30:00.123456', '2026-12-25 02:29:58.511946', '2026-12-25 02:29:58.512965', 0, '', NULL);
INSERT INTO public.outbox_message OVERRIDING SYSTEM VALUE VALUES (4, '\x37559277f88962ad2cfb7a1a93b24c24', '积分-service', 'shipping', 'order-1', 'logged', NULL, '[2]', '2026-02-28 23:30:00.123456', '2026-12-25 02:29:58.511946', '2026-12-25 02:29:58.51297', 0, '', NULL);
INSERT INTO public.outbox_message OVERRIDING SYSTEM VALUE VALUES (2, '\x2fb6c707f6c3c3f4e0f549b66761a736', '积分-service', 'billing', 'order-1', 'order.paid', NULL, '{"account_id":1,"points":15}', '2026-02-28 23:30:00.123456', '2026-12-25 02:29:58.511946', NULL, 1, 'http://127.0.0.1:37771 answered 422 Unprocessable Entity: ', NULL);
INSERT INTO public.outbox_message OVERRIDING SYSTEM VALUE VALUES (5, '\x3e973eadb4e53363d0f19e32fda8244d', '积分-service', 'shipping', '订单 2', 'logged', '2', '{"account_id":2,"points":3}', '2026-02-28 23:30:01.123456', '2026-12-25 02:29:58.635977', '2026-12-25 02:29:58.636224', 0, '', NULL);
INSERT INTO public.outbox_message OVERRIDING SYSTEM VALUE VALUES (7, '\x9b0ed9a9fb26c19513a008b4f417cd44', '积分-service', 'shipping', '订单 2', 'logged', NULL, '[1]', '2026-02-28 23:30:01.123456', '2026-12-25 02:29:58.635977', '2026-12-25 02:29:58.636274', 0, '', NULL);
INSERT INTO public.outbox_message OVERRIDING SYSTEM VALUE VALUES (8, '\x6a9020d28aea6af2537fe0b8481e4974', '积分-service', 'shipping', '订单 2', 'logged', NULL, '[2]', '2026-02-28 23:30:01.123456', '2026-12-25 02:29:58.635977', '2026-12-25 02:29:58.636279', 0, '', NULL);
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:54.080982', '2026-02-28 23:30:00', NULL, '9062a506-bf9f-ea51-0376-122dfb5988dc', 'c7c724dc-19e8-bd79-f387-98d41e157509', -1779034905, 'Msg-00000005');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:54.171369', NULL, NULL, '66ec0d33-a99b-df24-ae51-ce81bf715701', 'b43f27ba-4736-add1-fba6-484accd17c45', -192154359, 'Msg-00000006');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:54.430964', NULL, NULL, '4cd16346-5d5b-8048-b0e6-11835b517fd9', '09d564b6-d5de-b2a2-43ee-276008739a35', 1237311933, 'Msg-00000007');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:54.540446', NULL, NULL, 'f430e3dc-a91a-04f2-4205-112bebd29299', '4a7bddac-841b-3df3-c1b5-6d800e215759', 1237311933, 'Msg-00000008');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:54.680757', NULL, NULL, 'd0811c67-e5b0-610c-4d36-f21d19221d42', 'd1f364b3-9069-7966-dd83-0a5ee0028c55', 1237311933, 'Msg-00000009');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:54.850737', NULL, NULL, '7938fb58-52f3-4f21-ae35-867fff7c7df7', '72161455-9325-03f5-2bd9-5e8dc33ffd8f', 1237311933, 'Msg-0000000A');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:54.997457', NULL, NULL, '3b2c5117-fd25-2d5e-a2da-352982cffb26', 'b0278267-424e-8e43-ccb0-b3d6394e2e35', 1237311933, 'Msg-0000000B');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:55.157979', NULL, NULL, 'c414bf08-799e-0f1e-d640-67e290158c0b', '8093f66a-bd07-fddd-b269-9ce88d7132e2', 1237311933, 'Msg-0000000C');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:55.281621', NULL, NULL, '222ff3ce-6061-db69-eda7-e14b219559c6', 'e7070b4e-3a43-d539-e8e0-ff6568a2e246', 1237311933, 'Msg-0000000D');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:55.431988', NULL, NULL, 'd06057c7-2c40-a3a9-d50c-4de3873211d8', '608c8b50-02a2-727d-17a8-8b7df21c4a54', 1237311933, 'Msg-0000000E');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:55.582921', NULL, NULL, '855462b9-f3ab-8ac4-ef89-0f3952719213', '17be603a-07a6-5aea-af61-065a03ede766', 1237311933, 'Msg-0000000F');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:55.721789', NULL, NULL, '2cdf7c0c-07a5-1545-d3c3-5723b7aa8580', '3a363072-4c1b-c978-1c85-92015b4721b6', 1237311933, 'Msg-00000010');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:55.816549', NULL, NULL, 'ced6643f-5c02-1213-3060-05860f214b5b', '2f38c106-1d01-3b9a-9e92-0aaf1d4e51fe', 1237311933, 'Msg-00000011');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:55.982935', NULL, NULL, 'f0c2cf60-3557-2b31-c06b-d32c0bb31858', '42a24d16-31d6-85b6-5b66-bfc77e8e3611', 1237311933, 'Msg-00000012');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:56.089036', NULL, NULL, '8008a50f-3215-b570-ab2a-93ff965d5412', 'a82ea311-0d9c-30f7-5fec-fd3d4b96c306', 1237311933, 'Msg-00000013');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:56.272747', NULL, NULL, '9ed68b97-e10a-0f13-f44b-e1c0ea1bb0f7', '40d1a5a2-5e6a-980d-d4a3-685be6d7d21e', 1237311933, 'Msg-00000014');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:56.481449', NULL, NULL, '9304005b-7c1c-1078-0294-22c4a6053d29', 'ef5c2346-acee-9606-163f-f09d4028fb37', 1237311933, 'Msg-00000015');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:56.687557', NULL, NULL, 'f1b3831f-7b3c-f872-05e3-dacfe8952044', 'e1b274d7-4748-2436-16dd-cb0fb57e3c03', 1237311933, 'Msg-00000016');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:56.840244', NULL, NULL, 'b904e03f-d7c4-9de2-9a80-3bdc7b41ae0e', '835b6420-3759-7589-2154-a898ee8ff920', 1237311933, 'Msg-00000017');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:57.004805', NULL, NULL, 'f926fdec-8947-ae55-73dc-cc091f1c0773', 'a6b73cdf-adf8-c7d6-605f-5fa2953a2c50', 1237311933, 'Msg-00000018');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:57.11862', NULL, NULL, 'bdc346ea-0a89-cb21-0792-c2c2770eb180', '28f609ca-399b-b538-21c4-221c428f273a', 1237311933, 'Msg-00000019');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:57.275456', NULL, NULL, 'b4fa3c45-4757-bb1e-9b4f-faebe22ec820', 'be09f5c0-ced7-7b45-68b8-4922812ac049', 1237311933, 'Msg-0000001A');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:57.386313', NULL, NULL, '8b9ff6e1-ed42-7fff-49b4-52dcdb249a22', '71e47854-89db-d106-ffa3-94b8aa48ad3a', 1237311933, 'Msg-0000001B');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:57.539849', '2026-03-01 00:00:00', NULL, '0df2a4ff-e9f7-9f47-f4fa-baea9cd507d2', 'b441c240-3bc9-83e3-b776-3cb6db2f121a', 1237311933, 'Msg-0000001C');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:57.663246', NULL, NULL, 'f82a2b9d-3f81-3594-d123-3168a58b958c', 'abc4dd41-bcb5-2c89-817c-7e615a1ded08', 1237311933, 'Msg-0000001D');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:57.790428', NULL, NULL, '3db2d35c-4687-0f57-069a-cb6b677d3919', '9c6e6d90-d5a0-17e1-1ffd-4e32d9620f3c', 1237311933, 'Msg-0000001E');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:57.925658', NULL, NULL, '12bcbcf5-a701-7857-0442-b9b3981a2aca', '5843927f-2c88-ca9c-0b51-ed2dc219f373', 1237311933, 'Msg-0000001F');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:58.047411', NULL, NULL, '066613a8-45c3-8097-2e4c-6ea7912a9466', 'b72fcab1-049c-ad1f-a977-db898f4fe3a7', 1237311933, 'Msg-00000020');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:58.207375', NULL, NULL, 'eec3740e-4711-ef84-0e62-09401ea2f691', 'a59e6142-65fa-1b81-9e15-1e398a1afd8b', 1237311933, 'Msg-00000021');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:58.336834', NULL, NULL, '45eab3ad-e925-77bc-f004-377faec0f361', '077745ba-3e09-7cdb-14e6-b04fd13e13ab', 1237311933, 'Msg-00000022');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:58.505724', '2026-02-28 23:30:00.123456', '2026-02-28 23:30:00.123456', '2718403c-5e1e-adb3-d6f7-7aec4d282c89', '40b215c6-013f-7231-c380-4f9aed78b7ab', 233795619, 'Msg-00000023');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:29:58.633007', '2026-02-28 23:30:01.123456', '2026-02-28 23:30:01.123456', '435ed0fa-0717-a043-9d32-dc9d2eb6b1bd', '1b65260b-ce03-e5be-03d0-89f9c6f7e620', 233795619, 'Msg-00000024');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:30:02.733269', NULL, NULL, '3143e493-6540-2346-8f7e-93b146fc07c7', 'ebcd32ff-35dd-57a0-5240-de628622bd95', -1779034905, 'Msg-0000002C');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:30:02.804746', NULL, NULL, 'e371365f-acd8-2f48-c230-6909a3d8a9dc', 'ed501da5-f4ef-d3ea-98e4-dd2c97082907', -1779034905, 'Msg-0000002D');
INSERT INTO public.processed_event VALUES ('2026-12-25 02:30:02.936568', '2026-02-28 23:30:00', NULL, '2c1e0bf2-62b7-e926-1958-92dacf610efb', 'ec8dd9d6-9813-ce3f-852b-24a0609d02e0', -1779034905, 'Msg-00000005');
INSERT INTO public.processed_event_payload VALUES ('\x9062a506bf9fea510376122dfb5988dc', '{"points":10,"account_id":1}', '2026-12-25 02:29:54.082302');
INSERT INTO public.processed_event_payload VALUES ('\xe371365facd82f48c2306909a3d8a9dc', '{"account_id":1,"points":100}', '2026-12-25 02:30:02.805126');
INSERT INTO public.processed_event_payload VALUES ('\x2c1e0bf262b7e926195892dacf610efb', '{"points":10,"account_id":1}', '2026-12-25 02:30:02.936881');
INSERT INTO public.processed_event_type VALUES (956506615, '积分-service', 'bonus.granted', NULL, NULL);
INSERT INTO public.processed_event_type VALUES (-1236529203, '积分-service', 'coupon.issued', NULL, NULL);
INSERT INTO public.processed_event_type VALUES (1237311933, '积分-service', 'logged', NULL, NULL);
INSERT INTO public.processed_event_type VALUES (233795619, '积分-service', 'order.paid', 'occurred_at', NULL);
INSERT INTO public.processed_event_type VALUES (-192154359, '积分-service', '订单.创建', NULL, NULL);
INSERT INTO public.processed_event_type VALUES (-1779034905, '积分-service', 'points.awarded', NULL, NULL);
SELECT pg_catalog.setval('public.discarded_message_id_seq', 4, true);
SELECT pg_catalog.setval('public.hapax_activity_id_seq', 3, true);
SELECT pg_catalog.setval('public.held_message_id_seq', 10, true);
SELECT pg_catalog.setval('public.outbox_message_id_seq', 8, true);
ALTER TABLE ONLY public.account
    ADD CONSTRAINT account_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.held_decision
    ADD CONSTRAINT discarded_message_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.hapax_activity
    ADD CONSTRAINT hapax_activity_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.hapax_migration
    ADD CONSTRAINT hapax_migration_new_pkey PRIMARY KEY (version);
ALTER TABLE ONLY public.hapax_paused
    ADD CONSTRAINT hapax_paused_pkey PRIMARY KEY (consumer, subject);
ALTER TABLE ONLY public.hapax_tables
    ADD CONSTRAINT hapax_tables_pkey PRIMARY KEY (version);
ALTER TABLE ONLY public.held_cause
    ADD CONSTRAINT held_cause_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.held_message
    ADD CONSTRAINT held_message_consumer_queue_hold_key_key UNIQUE (consumer, queue, hold_key);
ALTER TABLE ONLY public.held_message
    ADD CONSTRAINT held_message_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.outbox_message
    ADD CONSTRAINT outbox_message_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.processed_event
    ADD CONSTRAINT processed_event_key PRIMARY KEY (event_key);
ALTER TABLE ONLY public.processed_event_payload
    ADD CONSTRAINT processed_event_payload_pkey PRIMARY KEY (event_key);
ALTER TABLE ONLY public.processed_event_type
    ADD CONSTRAINT processed_event_type_pkey PRIMARY KEY (id);
CREATE INDEX hapax_activity_consumer ON public.hapax_activity USING btree (consumer, id);
CREATE INDEX held_cause_consumer ON public.held_cause USING btree (consumer);
CREATE INDEX held_decision_consumer ON public.held_decision USING btree (consumer, id);
CREATE INDEX held_decision_event ON public.held_decision USING btree (consumer, event_id);
CREATE INDEX held_message_age ON public.held_message USING btree (consumer, first_held_at);
CREATE INDEX held_message_cause ON public.held_message USING btree (consumer, cause, id);
CREATE INDEX held_message_event ON public.held_message USING btree (consumer, event_id);
CREATE INDEX held_message_next ON public.held_message USING btree (consumer, event_type, next_try);
CREATE INDEX outbox_message_key ON public.outbox_message USING btree (message_key);
CREATE INDEX outbox_message_next ON public.outbox_message USING btree (consumer, target, next_try);
CREATE INDEX outbox_message_order ON public.outbox_message USING btree (consumer, target, ordering_key, id) WHERE (ordering_key IS NOT NULL);
CREATE INDEX processed_event_payload_age ON public.processed_event_payload USING btree (kept_at);
CREATE INDEX processed_event_time ON public.processed_event USING btree (event_type, event_time) WHERE (event_time IS NOT NULL);
