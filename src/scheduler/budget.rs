//! Limits the number and total size of the messages in memory.

use super::polling::POLL_MESSAGES;

/// The budget is divided into this many shares, one of which is reserved for leased rows.
const SHARES: usize = 8;
/// The assumed message size until the first message arrives.
const FIRST_ESTIMATE_BYTES: usize = 64 << 10;

/// Capacity is reserved when messages are requested, before they arrive.
pub struct MemoryBudget {
    max_messages: usize,
    max_bytes: usize,
    pub messages: usize,
    pub bytes: usize,
    /// Messages requested but not yet received.
    reserved: usize,
    /// Estimated size of the next message. Rises at once and decays slowly.
    message_bytes: usize,
}

impl MemoryBudget {
    pub fn new(max_messages: usize, max_bytes: usize) -> Self {
        let message_bytes = FIRST_ESTIMATE_BYTES;
        Self { max_messages, max_bytes, messages: 0, bytes: 0, reserved: 0, message_bytes }
    }

    pub fn is_empty(&self) -> bool {
        self.slots() == 0
    }

    fn slots(&self) -> usize {
        self.messages + self.reserved
    }

    pub fn poll_size(&self) -> usize {
        POLL_MESSAGES.min(self.max_messages / 2).max(1)
    }

    /// How many rows fit in the share reserved for leases.
    pub fn max_lease_size(&self) -> usize {
        let fitting = self.max_bytes / SHARES / self.message_bytes.max(1);
        (self.max_messages / SHARES).min(fitting).max(1)
    }

    /// How many rows a wakeup may lease: half of the reserved share, or fewer if memory is short.
    pub fn wake_size(&self) -> usize {
        let sizes = [2, 8].map(|divisor| self.max_lease_size().div_ceil(divisor));
        sizes.into_iter().find(|count| self.fits(*count, SHARES)).unwrap_or(0)
    }

    pub fn can_poll_from_reserve(&self) -> bool {
        self.fits(self.poll_size(), SHARES)
    }

    pub fn can_poll(&self) -> bool {
        self.fits(self.poll_size(), SHARES - 1)
    }

    /// Leasing a single row may exceed the budget. This avoids a deadlock when both memory and the
    /// held table are full, since the table shrinks only after a lease.
    pub fn can_lease(&self, count: usize) -> bool {
        let may_exceed = count == 1 && self.bytes < 2 * self.max_bytes;
        self.fits(count, SHARES) || may_exceed
    }

    /// Whether `count` more messages fit within `shares`. Always true when memory is empty.
    fn fits(&self, count: usize, shares: usize) -> bool {
        let slots = self.slots() + count;
        let bytes = self.bytes + (self.reserved + count) * self.message_bytes;
        let max_slots = self.max_messages * shares / SHARES;
        let max_bytes = self.max_bytes / SHARES * shares;
        self.is_empty() || (slots <= max_slots && bytes <= max_bytes)
    }

    pub fn reserve(&mut self, count: usize) {
        self.reserved += count;
    }

    /// Replaces a reservation with the messages that actually arrived.
    pub fn fulfill(&mut self, reserved: usize, received: usize, bytes: usize) {
        self.reserved -= reserved;
        self.messages += received;
        self.bytes += bytes;
        if let Some(average) = bytes.checked_div(received) {
            self.message_bytes = average.max(self.message_bytes - self.message_bytes / 8);
        }
    }

    pub fn release(&mut self, messages: usize, bytes: usize) {
        self.messages -= messages;
        self.bytes -= bytes;
    }
}
