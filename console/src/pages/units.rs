//! Reads and shows the values of settings with units.

const SECOND: i64 = 1000;
const TIMES: &[(&str, i64)] =
    &[("d", 86_400 * SECOND), ("h", 3600 * SECOND), ("min", 60 * SECOND), ("s", SECOND), ("ms", 1)];
const SIZES: &[(&str, i64)] =
    &[("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];
const OTHER_SPELLINGS: [(&str, &str); 10] = [
    ("days", "d"),
    ("day", "d"),
    ("hours", "h"),
    ("hour", "h"),
    ("minutes", "min"),
    ("m", "min"),
    ("Ti", "TiB"),
    ("Gi", "GiB"),
    ("Mi", "MiB"),
    ("Ki", "KiB"),
];

/// The units of a setting, the largest first. Most have none.
fn units(key: &str) -> &'static [(&'static str, i64)] {
    match key.rsplit('.').next() {
        Some("ms") => TIMES,
        Some("bytes") => SIZES,
        _ => &[],
    }
}

pub(super) fn names(key: &str) -> String {
    units(key).iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ")
}

fn has_unlimited(key: &str) -> bool {
    ["retention.ms", "retention.bytes"].contains(&key.trim_start_matches("log."))
}

/// Writes a value exactly, in the largest unit that divides it.
pub(super) fn show(key: &str, value: &str) -> String {
    match value.parse::<i64>() {
        Ok(-1) if has_unlimited(key) => "unlimited".to_owned(),
        Ok(number @ 1..) => {
            let unit = units(key).iter().find(|(_, size)| number % size == 0);
            unit.map_or_else(
                || value.to_owned(),
                |(name, size)| format!("{} {name}", number / size),
            )
        }
        _ => value.to_owned(),
    }
}

/// The reverse of [`show`].
pub(super) fn parse(key: &str, text: &str) -> Result<String, String> {
    if units(key).is_empty() || text.parse::<i64>().is_ok() {
        return Ok(text.to_owned());
    } else if text == "unlimited" && has_unlimited(key) {
        return Ok("-1".to_owned());
    }
    let (number, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit()).unwrap_or(0));
    let unit = OTHER_SPELLINGS
        .iter()
        .find(|(other, _)| *other == unit.trim())
        .map_or(unit.trim(), |(_, name)| name);
    if let Ok(number) = number.parse::<i64>()
        && let Some((_, size)) = units(key).iter().find(|(name, _)| *name == unit)
        && let Some(value) = number.checked_mul(*size)
    {
        return Ok(value.to_string());
    }
    Err(format!("{key}: expected a whole number and one of the units {}", names(key)))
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
            assert_eq!(show(key, value), shown);
            assert_eq!(parse(key, shown).as_deref(), Ok(value));
        }
        for wrong in ["1M", "1.5d", "7 GiB", "d", "99999999999999d"] {
            assert!(parse("retention.ms", wrong).is_err(), "{wrong}");
        }
    }
}
