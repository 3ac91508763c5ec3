//! Durations and sizes in commands and pages, and the settings that take them.

use std::time::Duration;

use crds::units::{SIZES, TIMES, Unit};

use crate::{Problem, invalid};

/// Parses a duration such as `7d`, `1h30m`, `1.5 h` or `90 seconds` into milliseconds.
pub fn milliseconds(text: &str) -> Result<i64, Problem> {
    crds::units::milliseconds(text).ok_or_else(|| {
        invalid(format!("{text:?} is not a valid duration"))
            .with_hint("numbers with w, d, h, m, s or ms, for example 7d or 1h30m")
    })
}

/// Like [`milliseconds`].
pub fn duration(text: &str) -> Result<Duration, Problem> {
    Ok(Duration::from_millis(milliseconds(text)?.unsigned_abs()))
}

/// Parses a size such as `512`, `10Gi`, `1.5 MiB` or `5MB` into bytes.
pub fn size(text: &str) -> Result<u64, Problem> {
    crds::units::bytes(text).map(i64::unsigned_abs).ok_or_else(|| {
        invalid(format!("{text:?} is not a valid size"))
            .with_hint("a number and a unit, for example 10Gi or 500M")
    })
}

/// Parses a size per second, which may end with `/s`.
pub fn byte_rate(text: &str) -> Result<u64, Problem> {
    size(text.trim_end().trim_end_matches("/s"))
}

/// The units that a setting is shown in, the largest first. Most have none.
fn setting_units(key: &str) -> &'static [Unit] {
    match key.rsplit('.').next() {
        Some("ms") => TIMES,
        Some("bytes") => SIZES,
        _ => &[],
    }
}

/// Lists the usual units of a setting.
pub fn unit_names(key: &str) -> String {
    setting_units(key).iter().map(|(names, _)| names[0]).collect::<Vec<_>>().join(", ")
}

fn has_unlimited(key: &str) -> bool {
    ["retention.ms", "retention.bytes"].contains(&key.trim_start_matches("log."))
}

/// Writes a setting's value exactly, in the largest unit that divides it.
pub fn show_setting(key: &str, value: &str) -> String {
    match value.parse::<i64>() {
        Ok(-1) if has_unlimited(key) => "unlimited".to_owned(),
        Ok(number @ 1..) => match setting_units(key).iter().find(|(_, size)| number % size == 0) {
            Some((names, size)) => format!("{} {}", number / size, names[0]),
            None => value.to_owned(),
        },
        _ => value.to_owned(),
    }
}

/// Converts a setting's value to the number that the brokers take. They judge whatever has no unit.
pub fn parse_setting(key: &str, text: &str) -> Result<String, Problem> {
    if text == "unlimited" && has_unlimited(key) {
        return Ok("-1".to_owned());
    }
    let has_unit = text.starts_with(|it: char| it.is_ascii_digit())
        && text.trim_end().ends_with(char::is_alphabetic);
    let converted = match key.rsplit('.').next() {
        Some("ms") if has_unit => milliseconds(text).map(|it| it.to_string()),
        Some("bytes") if has_unit => size(text).map(|it| it.to_string()),
        _ => Ok(text.to_owned()),
    };
    converted.map_err(|cause| cause.context(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_survive_their_units() {
        for (key, value, shown) in [
            ("retention.ms", "604800000", "7 d"),
            ("retention.ms", "7", "7 ms"),
            ("retention.bytes", "-1", "unlimited"),
            ("segment.bytes", "1572864", "1536 KiB"),
            ("min.insync.replicas", "1024", "1024"),
        ] {
            assert_eq!(show_setting(key, value), shown);
            assert_eq!(parse_setting(key, shown).as_deref(), Ok(value));
        }
        for wrong in ["1M", "7 GiB", "1.d", "1.2.3d", "1h30x", "99999999999999d"] {
            assert!(parse_setting("retention.ms", wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_commands_print_is_accepted() {
        assert_eq!(milliseconds("90 seconds"), Ok(90_000));
        assert_eq!(milliseconds("1.5 h"), Ok(5_400_000));
        assert_eq!(milliseconds("1.5d"), Ok(129_600_000));
        assert_eq!(size("1.5 KiB"), Ok(1536));
        assert_eq!(byte_rate("5 MB/s"), Ok(5_000_000));
        for text in ["", "7", "d", "-1h", "1h30"] {
            assert!(milliseconds(text).is_err(), "{text}");
        }
        for text in ["", "Gi", "5m", "-1", "1e3", "1Gi1Mi"] {
            assert!(size(text).is_err(), "{text}");
        }
    }
}
