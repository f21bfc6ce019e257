//! The time parser, without a database.

use chrono::DateTime;
use hapax::event::Zone;
use hapax::internals::event::{TimeError, TimeFormat, json, read_time};
use rand::Rng;
use rand::seq::IndexedRandom;

use crate::common::random;

/// Milliseconds since 1970 of a JSON value that is read in Beijing time.
fn millis(value: &str, format: TimeFormat) -> Result<i64, TimeError> {
    let time = read_time(&json::parse(value).unwrap(), format, "+08:00".parse().unwrap())?;
    Ok(time.timestamp_millis())
}

#[test]
fn unambiguous_spellings_need_no_format() {
    for text in [
        "2026-03-01T07:30",
        " 2026-03-01 07:30:00.0 ",
        "2026-03-01 07:29:60",
        "2026-03-01 07:30:00+08",
        "2026-03-01 05:00:00 +0530",
        "2026-02-28 23:30:00 UTC",
        "2026-02-28 15:30:00 PST",
        "2026-03-01 08:30:00 Asia/Tokyo",
        "2026.03.01 07:30:00",
        "2026年3月1日 07:30:00",
        "20260228T233000Z",
        "20260301073000+0800",
        "Sat, 28 Feb 2026 23:30:00 GMT",
        "Mar 1, 2026, 7:30:00 AM",
        "02/28/2026 11:30 PM UTC",
        "28.02.2026 23:30Z",
    ] {
        assert_eq!(millis(&format!("{text:?}"), TimeFormat::Auto), Ok(1_772_321_400_000), "{text}");
    }
    assert_eq!(millis("1.7723214E9", TimeFormat::Auto), Ok(1_772_321_400_000));
}

#[test]
fn ambiguous_or_invalid_values_are_errors() {
    for number in ["0", "-1772321400", "20513", "260301073000", "20261301073000", "1e99", "1e-99"] {
        assert_eq!(millis(number, TimeFormat::Auto), Err(TimeError::AmbiguousNumber), "{number}");
    }
    for text in ["", "now", "2026-03-01 07:30:00 CST", "2026-03-01 07:30:99", "13/03/26 07:30"] {
        let result = millis(&format!("{text:?}"), TimeFormat::Auto);
        assert_eq!(result, Err(TimeError::Invalid), "{text}");
    }
    assert_eq!(millis("20260301", TimeFormat::Auto), Err(TimeError::DateOnly));
    assert_eq!(millis("1772321400000", TimeFormat::EpochSeconds), Err(TimeError::FormatMismatch));
    assert_eq!(millis("-1.5", TimeFormat::EpochSeconds), Ok(-1_500));
}

#[test]
fn formatted_times_are_read_back() {
    let (mut random, zone) = (random(), Zone::east(8 * 3600).unwrap());
    let patterns = ["%+", "%FT%T%.3f%z", "%F %T%.3f", "%Y%m%d%H%M%S%3f", "%s%3f", "%s%.3f"];
    for _ in 0..5_000 {
        let expected = random.random_range(1_000_000_000_000..10_000_000_000_000);
        let time = zone.local(DateTime::from_timestamp_millis(expected).unwrap());
        let mut text = time.format(patterns.choose(&mut random).unwrap()).to_string();
        assert_eq!(millis(&format!("{text:?}"), TimeFormat::Auto), Ok(expected), "{text}");
        text.insert(random.random_range(0..=text.len()), '茶');
        assert!(millis(&format!("{text:?}"), TimeFormat::Auto).is_err(), "{text}");
    }
}
