//! Formats a distinguished name as Java's `X500Principal.getName` does. ACLs and mapping rules depend on every character.

use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::asn1::Any;
use x509_cert::der::{Encode, Tag, Tagged};
use x509_cert::name::Name;

/// Any other attribute is written as its OID and the hex of its encoding.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Formats a name as specified by RFC 2253.
pub(crate) fn format(name: &Name) -> String {
    join(name, |attribute| {
        let oid = attribute.oid.to_string();
        let keyword = KEYWORDS.iter().find(|it| it.0 == oid).map(|it| it.1);
        match keyword.zip(text(&attribute.value)) {
            Some((keyword, text)) => format!("{keyword}={}", escape(&text)),
            None => {
                let encoded = attribute.value.to_der().expect("it was decoded");
                let hex: String = encoded.iter().map(|byte| format!("{byte:02x}")).collect();
                format!("{}=#{hex}", keyword.unwrap_or(&oid))
            }
        }
    })
}

/// Formats a name in the RFC 4514 form of earlier releases, which has more keywords. An `=` in a
/// value is escaped here too, so that a mapping rule cannot mistake it for the start of an
/// attribute.
pub(crate) fn format_legacy(name: &Name) -> String {
    join(name, |attribute| {
        let text = attribute.to_string();
        let (keyword, value) = text.split_once('=').expect("it is KEYWORD=VALUE");
        format!("{keyword}={}", value.replace('=', r"\="))
    })
}

fn join(name: &Name, format: impl Fn(&AttributeTypeAndValue) -> String) -> String {
    let mut parts: Vec<String> =
        name.iter_rdn().map(|it| it.iter().map(&format).collect::<Vec<_>>().join("+")).collect();
    parts.reverse();
    parts.join(",")
}

fn text(value: &Any) -> Option<String> {
    let bytes = value.value();
    match value.tag() {
        Tag::Utf8String => Some(String::from_utf8_lossy(bytes).into_owned()),
        Tag::PrintableString | Tag::TeletexString | Tag::Ia5String | Tag::GeneralString => {
            Some(bytes.iter().copied().map(char::from).collect())
        }
        Tag::BmpString => {
            let (pairs, odd) = bytes.as_chunks();
            let units: Vec<u16> = pairs.iter().copied().map(u16::from_be_bytes).collect();
            Some(String::from_utf16_lossy(&units) + &"\u{fffd}".repeat(odd.len()))
        }
        _ => None,
    }
}

fn escape(value: &str) -> String {
    const OUTER: [char; 2] = [' ', '\r'];
    let inner =
        value.len() - value.trim_start_matches(OUTER).len()..value.trim_end_matches(OUTER).len();
    let mut escaped = String::with_capacity(value.len());
    for (index, character) in value.char_indices() {
        if character == '\0' {
            escaped += r"\00";
            continue;
        }
        if !inner.contains(&index) || r#",=+<>#;"\"#.contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_formatted_as_in_java() {
        for (input, expected, legacy) in [
            ("CN=a,O=b+OU=c", "CN=a,O=b+OU=c", "CN=a,O=b+OU=c"),
            ("OU=x CN=admin", r"OU=x CN\=admin", r"OU=x CN\=admin"),
            ("EMAIL=a@b,CN=c", "1.2.840.113549.1.9.1=#1603614062,CN=c", "EMAIL=a@b,CN=c"),
            (r"CN=\ \ a#\ \ ", r"CN=\ \ a\#\ \ ", r"CN=\  a# \ "),
            ("CN=#1e0400e40062", "CN=äb", "2.5.4.3=#1e0400e40062"),
            ("CN=#120131", "CN=#120131", "2.5.4.3=#120131"),
        ] {
            let name: Name = input.parse().unwrap();
            assert_eq!((&*format(&name), &*format_legacy(&name)), (expected, legacy));
        }
    }
}
