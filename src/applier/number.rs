//! Exact numbers. No value passes through a floating-point type.

use super::rejection::{Rejection, Remedy};
use crate::event::canonical_number;
use crate::store::Value;

/// Bounds the size of a number when its exponent is expanded into digits.
const MAX_DIGITS: usize = 1_000;

/// Gives the same value for 10, 10.0 and 1e1.
pub fn from_json(text: &str) -> Result<Value<'static>, Rejection> {
    if let Ok(number) = text.parse() {
        return Ok(Value::Integer(number));
    }
    let too_long = || {
        Rejection::new(
            format!("has more than {MAX_DIGITS} digits"),
            "a shorter number",
            Remedy::Declare("type = \"json\""),
        )
    };
    let canonical = canonical_number(text).map_err(|_| too_long())?;
    let (digits, exponent) = canonical.split_once('e').unwrap_or((&canonical, "0"));
    let exponent: i64 = exponent.parse().map_err(|_| too_long())?;
    if digits.len() > MAX_DIGITS || exponent.unsigned_abs() > MAX_DIGITS as u64 {
        return Err(too_long());
    }
    if exponent >= 0 {
        let plain = format!("{digits}{}", "0".repeat(exponent as usize));
        return Ok(plain.parse().map_or(Value::Decimal(plain), Value::Integer));
    }
    let (sign, digits) = digits.strip_prefix('-').map_or(("", digits), |rest| ("-", rest));
    let scale = exponent.unsigned_abs() as usize;
    let digits = format!("{digits:0>width$}", width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    Ok(Value::Decimal(format!("{sign}{whole}.{fraction}")))
}

/// The number in a string. Padding is allowed, as in `" +0012.50"`; separators and units are not.
pub fn from_text(text: &str) -> Option<Value<'static>> {
    let text = text.trim_ascii();
    if let Ok(integer) = text.parse() {
        return Some(Value::Integer(integer));
    }
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let sign = if text.starts_with('-') { "-" } else { "" };
    let (whole, exponent) = (whole.trim_start_matches('0'), exponent.parse::<i32>().ok()?);
    from_json(&format!("{sign}{whole:0>1}.{fraction}0e{exponent}")).ok()
}

/// The number of digits before and after the point.
pub fn digits(number: &Value<'_>) -> (usize, usize) {
    match number {
        Value::Integer(number) => {
            (number.unsigned_abs().checked_ilog10().map_or(0, |log| log as usize + 1), 0)
        }
        Value::Decimal(digits) => {
            let digits = digits.trim_start_matches(['-', '0']);
            let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
            (whole.len(), fraction.len())
        }
        _ => (0, 0),
    }
}
