//! The one parser of durations and sizes, for resources, commands and the console.
//!
//! Libraries would change what stored resources mean. `jiff` refuses `30m1h` and `1.5d`, and
//! `bytesize` rounds `1.1Gi` down where Kubernetes rounds it up.

/// A unit's spellings, of which the first is printed, and its size.
pub type Unit = (&'static [&'static str], i64);

const SECOND: i64 = 1000;
/// The units that a duration is printed in, the largest first.
pub const TIMES: &[Unit] = &[
    (&["d", "day", "days"], 86_400 * SECOND),
    (&["h", "hour", "hours"], 3600 * SECOND),
    (&["min", "m", "minute", "minutes"], 60 * SECOND),
    (&["s", "sec", "second", "seconds"], SECOND),
    (&["ms"], 1),
];
/// This is read, but never printed.
const WEEK: Unit = (&["w", "week", "weeks"], 7 * 86_400 * SECOND);
/// The units that a setting's size is printed in, the largest first.
pub const SIZES: &[Unit] = &[
    (&["TiB", "Ti"], 1 << 40),
    (&["GiB", "Gi"], 1 << 30),
    (&["MiB", "Mi"], 1 << 20),
    (&["KiB", "Ki"], 1 << 10),
    (&["B", ""], 1),
];
/// These are read, but never printed in a setting.
const OTHER_SIZES: &[Unit] = &[
    (&["EiB", "Ei"], 1 << 60),
    (&["PiB", "Pi"], 1 << 50),
    (&["kB", "KB", "k", "K"], 1000),
    (&["MB", "M"], 1000_i64.pow(2)),
    (&["GB", "G"], 1000_i64.pow(3)),
    (&["TB", "T"], 1000_i64.pow(4)),
    (&["PB", "P"], 1000_i64.pow(5)),
    (&["EB", "E"], 1000_i64.pow(6)),
];
const FRACTION_DIGITS_MAX: usize = 3;

/// Reads a number and its unit. Returns their product, rounded up, and the rest of the text.
fn amount<'a>(text: &'a str, units: &[&[Unit]]) -> Option<(i64, &'a str)> {
    let split = |text: &'a str, is_part: fn(char) -> bool| {
        text.split_at(text.find(|it| !is_part(it)).unwrap_or(text.len()))
    };
    let (number, rest) = split(text, |it| it.is_ascii_digit() || it == '.');
    let (name, rest) = split(rest.trim_start(), char::is_alphabetic);
    let (_, size) = units.iter().copied().flatten().find(|(names, _)| names.contains(&name))?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    if whole.is_empty() || !(1..=FRACTION_DIGITS_MAX).contains(&fraction.len()) {
        return None;
    }
    let thousandths: u128 = format!("{whole}{fraction:0<FRACTION_DIGITS_MAX$}").parse().ok()?;
    let product = thousandths.checked_mul(size.unsigned_abs().into())?.div_ceil(1000);
    Some((product.try_into().ok()?, rest.trim_start()))
}

/// Parses a duration such as `7d`, `1h30m`, `1.5 h` or `90 seconds`.
pub fn milliseconds(text: &str) -> Option<i64> {
    let mut total: i64 = 0;
    let mut rest = text.trim();
    loop {
        let (part, after) = amount(rest, &[TIMES, &[WEEK]])?;
        total = total.checked_add(part)?;
        if after.is_empty() {
            return Some(total);
        }
        rest = after;
    }
}

/// Parses a size such as `512`, `10Gi`, `1.5 MiB` or `5MB`.
pub fn bytes(text: &str) -> Option<i64> {
    let (bytes, rest) = amount(text.trim(), &[SIZES, OTHER_SIZES])?;
    rest.is_empty().then_some(bytes)
}
