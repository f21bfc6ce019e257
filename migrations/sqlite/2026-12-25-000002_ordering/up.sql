-- Additive: hapax_tables.version stays 6, so that earlier releases keep working.

-- ordering_key and order_rank come from the applier's ordering_key and order_by. woken is 1 if
-- another event of the key has committed since the row was last leased.
ALTER TABLE held_message ADD COLUMN ordering_key TEXT;
ALTER TABLE held_message ADD COLUMN order_rank BIGINT;
ALTER TABLE held_message ADD COLUMN woken INTEGER NOT NULL DEFAULT 0;
CREATE INDEX held_message_ordering ON held_message (ordering_key, consumer)
    WHERE ordering_key IS NOT NULL;
