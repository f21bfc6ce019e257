use crate::event::malformed::Malformed;

/// Maximum size of a message after each decoding step: four times the largest CMQ message.
pub const MAX_DECODED_BYTES: usize = 4 << 20;

pub fn check_size(bytes: usize) -> Result<(), Malformed> {
    if bytes > MAX_DECODED_BYTES {
        return Err(Malformed(format!(
            "the decoded message exceeds the limit of {} MiB; send smaller messages",
            MAX_DECODED_BYTES >> 20
        )));
    }
    Ok(())
}
