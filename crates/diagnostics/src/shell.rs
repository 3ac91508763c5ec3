//! Quotes names in suggested commands, so that pasting a command never runs text that a client chose.

/// Formats `name` as the last positional argument of a command.
pub fn operand(name: &str) -> String {
    let end_of_options = if name.starts_with('-') { "-- " } else { "" };
    format!("{end_of_options}{}", quote(name))
}

/// Quotes `text` as one shell word on one line. The result contains no backtick, because messages
/// put commands in backticks.
pub fn quote(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/:@+,".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    if !text.contains(|c: char| crds::invisible::is_invisible(c) || "'`\\".contains(c)) {
        return format!("'{text}'");
    }
    let escape = |byte: u8| match is_plain(byte) || byte == b' ' {
        true => char::from(byte).to_string(),
        false => format!("\\{byte:03o}"),
    };
    format!("$'{}'", text.bytes().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_back_exactly_the_name() {
        for name in [
            "shop",
            "",
            "my group; echo hello",
            "a\"b\\c",
            "it's",
            "`echo x`",
            "$HOME*",
            "ä\n\x1b[2J1",
        ] {
            let quoted = quote(name);
            assert!(!quoted.contains(|c: char| c.is_control() || c == '`'), "{quoted}");
            let script = format!("printf '[%s]' {quoted}");
            let output = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("[{name}]"));
        }
        assert_eq!(["shop", "-x"].map(operand), ["shop", "-- -x"]);
    }
}
