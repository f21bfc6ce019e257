-- Additive: hapax_tables.version stays 6, so that the previous release keeps working.

-- The index of a split element; NULL for a whole message.
ALTER TABLE held_message ADD COLUMN element INTEGER;

-- The id settings with which each queue was last consumed.
CREATE TABLE hapax_queue (
    consumer    TEXT      NOT NULL,
    queue       TEXT      NOT NULL,
    id_settings TEXT      NOT NULL,
    recorded_at TIMESTAMP NOT NULL,
    PRIMARY KEY (consumer, queue)
);
