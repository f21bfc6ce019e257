//! After a lock conflict, an event type temporarily runs one transaction at a time.

const MIN_TRANSACTIONS: u32 = 32;
const MAX_TRANSACTIONS: u32 = 4_096;

#[derive(Default)]
pub struct SerialMode {
    remaining: u32,
    /// Transactions per serial period. Doubles when contention returns, and decays otherwise.
    period: u32,
}

impl SerialMode {
    pub fn is_active(&self) -> bool {
        self.remaining > 0
    }

    pub fn enter(&mut self) {
        if !self.is_active() {
            self.period = (self.period * 2).clamp(MIN_TRANSACTIONS, MAX_TRANSACTIONS);
        }
        self.remaining = self.period;
    }

    pub fn on_transaction_finished(&mut self) {
        if self.is_active() {
            self.remaining -= 1;
        } else {
            self.period = self.period.saturating_sub(1);
        }
    }
}
