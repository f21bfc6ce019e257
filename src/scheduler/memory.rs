//! What is in memory, counted.

use super::queue::POLL_MESSAGES;

/// One part in so many of the memory is kept for rows of the table.
const TABLE_PART: usize = 8;
/// What a message is taken to have, in bytes, before any came.
const FIRST_ESTIMATE_BYTES: usize = 64 << 10;

/// The counts. What was asked for counts as if it had come.
pub struct Memory {
    max_messages: usize,
    max_bytes: usize,
    pub messages: usize,
    pub bytes: usize,
    /// Messages asked for.
    asked: usize,
    /// What a message has, by what came lately; rises at once and falls slowly.
    message_bytes: usize,
}

impl Memory {
    pub fn new(max_messages: usize, max_bytes: usize) -> Self {
        let message_bytes = FIRST_ESTIMATE_BYTES;
        Self { max_messages, max_bytes, messages: 0, bytes: 0, asked: 0, message_bytes }
    }

    pub fn is_empty(&self) -> bool {
        self.places() == 0
    }

    /// Messages in memory, and asked for.
    fn places(&self) -> usize {
        self.messages + self.asked
    }

    /// Messages to ask a queue for; fewer than it can give if the memory is small.
    pub fn poll_size(&self) -> usize {
        POLL_MESSAGES.min(self.max_messages / 2).max(1)
    }

    /// Rows to take from the table at most: what its part has room for.
    pub fn take_size(&self) -> usize {
        let fitting = self.max_bytes / TABLE_PART / self.message_bytes.max(1);
        (self.max_messages / TABLE_PART).min(fitting).max(1)
    }

    pub fn has_room_for_poll(&self) -> bool {
        self.has_room(self.poll_size(), TABLE_PART - 1)
    }

    /// One goes in however little room is left: what the table has no room for can fill all, and leaves only when rows do.
    pub fn has_room_for_rows(&self, count: usize) -> bool {
        let is_one_more = count == 1 && self.bytes < 2 * self.max_bytes;
        self.has_room(count, TABLE_PART) || is_one_more
    }

    /// Whether `count` messages more stay within so many parts. An empty memory has room for any.
    fn has_room(&self, count: usize, parts: usize) -> bool {
        let places = self.places() + count;
        let bytes = self.bytes + (self.asked + count) * self.message_bytes;
        let max_places = self.max_messages * parts / TABLE_PART;
        let max_bytes = self.max_bytes / TABLE_PART * parts;
        self.is_empty() || (places <= max_places && bytes <= max_bytes)
    }

    pub fn ask(&mut self, count: usize) {
        self.asked += count;
    }

    /// What was asked for has come, or will not.
    pub fn answered(&mut self, asked: usize, came: usize, bytes: usize) {
        self.asked -= asked;
        self.messages += came;
        self.bytes += bytes;
        if let Some(average) = bytes.checked_div(came) {
            self.message_bytes = average.max(self.message_bytes - self.message_bytes / 8);
        }
    }

    pub fn leave(&mut self, messages: usize, bytes: usize) {
        self.messages -= messages;
        self.bytes -= bytes;
    }
}
