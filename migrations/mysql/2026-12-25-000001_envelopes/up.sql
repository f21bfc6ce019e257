-- Additive: hapax_tables.version stays 6, so that the previous release keeps working.

-- The index of a split element; NULL for a whole message.
SET @add_element = IF(
    (SELECT COUNT(*) FROM information_schema.columns WHERE table_schema = DATABASE()
        AND table_name = 'held_message' AND column_name = 'element') = 0,
    'ALTER TABLE held_message ADD COLUMN element INTEGER', 'DO 0');
PREPARE add_element FROM @add_element;
EXECUTE add_element;
DEALLOCATE PREPARE add_element;

-- The id settings with which each queue was last consumed.
CREATE TABLE IF NOT EXISTS hapax_queue (
    consumer    VARBINARY(64) NOT NULL,
    queue       VARBINARY(64) NOT NULL,
    id_settings MEDIUMTEXT    NOT NULL,
    recorded_at DATETIME(6)   NOT NULL,
    PRIMARY KEY (consumer, queue)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;
