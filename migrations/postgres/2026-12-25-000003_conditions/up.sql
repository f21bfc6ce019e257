-- Additive: hapax_tables.version stays 6, so that earlier releases keep working.

-- The claims of events that an applier's when or unless skipped. A new column would rebuild
-- processed_event on some servers.
CREATE TABLE processed_event_skipped (
    event_key BYTEA NOT NULL PRIMARY KEY
);
