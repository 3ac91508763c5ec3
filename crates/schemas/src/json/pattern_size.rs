//! Estimates the size of a regular expression. In the worst case, matching visits all of it for
//! each byte.

/// Counts the characters and classes of a pattern, with counted repetitions expanded.
pub(super) fn size(pattern: &str) -> usize {
    let (mut enclosing, mut total, mut last) = (Vec::new(), 0_usize, 0_usize);
    let mut rest = pattern.chars();
    while let Some(character) = rest.next() {
        let repetition = (character == '{').then(|| repetition(rest.as_str())).flatten();
        last = match (character, repetition) {
            (_, Some((count, after))) => {
                rest = after.chars();
                total = total.saturating_sub(last);
                last.saturating_mul(count)
            }
            ('(', _) => {
                enclosing.push(std::mem::take(&mut total));
                0
            }
            (')', _) => std::mem::replace(&mut total, enclosing.pop().unwrap_or(0)),
            ('*' | '+' | '?' | '|' | '^' | '$', _) => continue,
            ('[', _) => {
                while let Some(member) = rest.next().filter(|it| *it != ']') {
                    if member == '\\' {
                        rest.next();
                    }
                }
                1
            }
            ('\\', _) => {
                let is_property = rest.next().is_some_and(|it| it.eq_ignore_ascii_case(&'p'));
                if is_property && rest.as_str().starts_with('{') {
                    rest.find(|it| *it == '}');
                }
                1
            }
            _ => 1,
        };
        total = total.saturating_add(last);
    }
    total
}

/// Reads `N}`, `N,}` or `N,M}`. Returns the number of copies and the rest.
fn repetition(text: &str) -> Option<(usize, &str)> {
    let end = text.find(|it: char| !it.is_ascii_digit() && !", ".contains(it))?;
    let count = text[..end].split(',').filter_map(|it| it.trim().parse::<usize>().ok()).max()?;
    Some((count.max(1), text[end..].strip_prefix('}')?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repetitions_multiply() {
        for (pattern, expected) in [
            ("^a+$", 1),
            (r"^(.{1,200}\s)*$", 201),
            (r"((a[)\]]){3}b){2,}c", 15),
            (r"\p{Letter}{4}", 4),
            ("a{x}", 4),
        ] {
            assert_eq!(size(pattern), expected, "{pattern}");
        }
    }
}
