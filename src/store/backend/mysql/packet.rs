//! Keeps multi-row inserts below `max_allowed_packet`, which is 4 MiB on a stock MySQL 5.7.

const MAX_CHUNK_BYTES: usize = 3 << 20;

/// Allowance for a row's ids, names and times. It caps a chunk at 1,536 rows, to stay below MySQL's
/// limit of 65,535 parameters.
const ROW_OVERHEAD_BYTES: usize = 2 << 10;

/// Splits rows into one chunk per statement. `bytes` is the size of a row's long values. A row
/// above the limit gets a chunk of its own.
pub(super) fn chunks<T>(mut rows: &[T], bytes: impl Fn(&T) -> usize) -> impl Iterator<Item = &[T]> {
    std::iter::from_fn(move || {
        let mut total = 0;
        let fitting = rows.iter().take_while(|row| {
            total += bytes(row) + ROW_OVERHEAD_BYTES;
            total <= MAX_CHUNK_BYTES
        });
        let (chunk, rest) = rows.split_at_checked(fitting.count().max(1))?;
        rows = rest;
        Some(chunk)
    })
}
