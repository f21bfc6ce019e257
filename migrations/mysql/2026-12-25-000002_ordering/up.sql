-- Additive: hapax_tables.version stays 6, so that earlier releases keep working.

-- ordering_key and order_rank come from the applier's ordering_key and order_by. woken is 1 if
-- another event of the key has committed since the row was last leased.
SET @add_ordering = IF(
    (SELECT COUNT(*) FROM information_schema.columns WHERE table_schema = DATABASE()
        AND table_name = 'held_message' AND column_name = 'ordering_key') = 0,
    'ALTER TABLE held_message ADD COLUMN ordering_key VARBINARY(255), ADD COLUMN order_rank BIGINT,
        ADD COLUMN woken INTEGER NOT NULL DEFAULT 0,
        ADD INDEX held_message_ordering (ordering_key, consumer)', 'DO 0');
PREPARE add_ordering FROM @add_ordering;
EXECUTE add_ordering;
DEALLOCATE PREPARE add_ordering;
