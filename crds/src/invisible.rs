//! The characters that make a name differ from what a reader sees.

/// One character that is neither a space nor [invisible](is_invisible), in the syntax that Go and
/// `regex-lite` share.
macro_rules! visible {
    () => {
        concat!(
            "[^ ",
            r"\x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}",
            r"\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}",
            r"\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}",
            r"\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}",
            "]"
        )
    };
}

/// The pattern of a name without invisible characters or surrounding spaces.
pub(crate) const VISIBLE_NAME: &str = concat!("^", visible!(), "( *", visible!(), ")*$");

/// Whether a character is shown as nothing or as a space, without being the ASCII space. These are
/// Unicode's controls, white space and default ignorable code points, and a few placeholders.
pub fn is_invisible(character: char) -> bool {
    matches!(character, '\u{0}'..='\u{1f}' | '\u{7f}'..='\u{a0}' | '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}'..='\u{1160}' | '\u{1680}' | '\u{17b4}'..='\u{17b5}' | '\u{180b}'..='\u{180f}' | '\u{2000}'..='\u{200f}' | '\u{2028}'..='\u{202f}' | '\u{205f}'..='\u{206f}' | '\u{2800}' | '\u{3000}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffd}' | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}

/// Whether a name has an invisible character, or starts or ends with a space.
pub fn has_invisible(name: &str) -> bool {
    name.contains(is_invisible) || name.trim() != name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pattern_and_the_function_agree() {
        let pattern = regex_lite::Regex::new(VISIBLE_NAME).unwrap();
        let pairs = ('\0'..=char::MAX).zip('\u{1}'..=char::MAX);
        let edges = pairs.filter(|(low, high)| is_invisible(*low) != is_invisible(*high));
        for it in edges.flat_map(<[char; 2]>::from) {
            for name in [format!("{it}a"), format!("a{it}a"), format!("a{it}")] {
                assert_eq!(pattern.is_match(&name), !has_invisible(&name), "{name:?}");
            }
        }
    }
}
