//! Generated certificate subjects get the same name from Klamm as from Java. `KLAMM_E2E_SEED` selects other ones.

use std::path::Path;

use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine};

use super::java::{Random, run_java};

const COUNT: usize = 3000;
const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const TELETEX_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const BMP_STRING: u8 = 0x1e;
/// Also NumericString, VisibleString and GeneralString.
const TAGS: [u8; 9] = [
    UTF8_STRING,
    UTF8_STRING,
    PRINTABLE_STRING,
    TELETEX_STRING,
    IA5_STRING,
    BMP_STRING,
    0x12,
    0x1a,
    0x1b,
];
/// Domain component, user id, e-mail address and a private attribute. The others are below 2.5.4.
const LONG_OIDS: [&[u8]; 4] = [
    b"\x09\x92\x26\x89\x93\xf2\x2c\x64\x01\x19",
    b"\x09\x92\x26\x89\x93\xf2\x2c\x64\x01\x01",
    b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x01",
    b"\x2b\x06\x01\x04\x01\x82\x37\x3c\x02\x01\x03",
];
const ASCII: &str = "ab Z09  ,=+<>#;\"\\/@.'*\0\t\r\n\x7f";

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length =
        match u16::try_from(content.len()).expect("the length fits in 16 bits").to_be_bytes() {
            [0, low @ ..128] => vec![low],
            [0, low] => vec![0x81, low],
            [high, low] => vec![0x82, high, low],
        };
    [&[tag], &length[..], content].concat()
}

fn sequence(items: &[&[u8]]) -> Vec<u8> {
    der(0x30, &items.concat())
}

/// A certificate with a placeholder for its key and signature, in base64.
fn certificate(subject: &[u8]) -> String {
    let ed25519 = sequence(&[&der(6, b"\x2b\x65\x70")]);
    let issuer = sequence(&[&der(0x31, &common_name(UTF8_STRING, b"ca"))]);
    let time = der(0x17, b"260101000000Z");
    let content = sequence(&[
        &der(0xa0, &der(2, &[2])),
        &der(2, &[1]),
        &ed25519,
        &issuer,
        &sequence(&[&time, &time]),
        subject,
        &sequence(&[&ed25519, &der(3, &[0; 33])]),
    ]);
    BASE64_STANDARD.encode(sequence(&[&content, &ed25519, &der(3, &[0; 65])]))
}

fn common_name(tag: u8, value: &[u8]) -> Vec<u8> {
    sequence(&[&der(6, b"\x55\x04\x03"), &der(tag, value)])
}

fn attribute(random: &mut Random, has_legacy_charsets: bool) -> Vec<u8> {
    let oid = match random.below(4) {
        0 => random.pick(&LONG_OIDS).to_vec(),
        _ => vec![0x55, 4, random.pick(&[3, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 17, 42, 46, 65, 97])],
    };
    let tag = match random.pick(&TAGS) {
        BMP_STRING if !has_legacy_charsets => UTF8_STRING,
        tag => tag,
    };
    let others = match tag {
        UTF8_STRING => "äß中\u{a0}😀",
        BMP_STRING => "äß中",
        TELETEX_STRING if has_legacy_charsets => "äß",
        _ => "",
    };
    let alphabet: Vec<char> = ASCII.chars().chain(others.chars()).collect();
    let text: String = (0..random.below(9)).map(|_| random.pick(&alphabet)).collect();
    let value = match tag {
        UTF8_STRING => text.into_bytes(),
        BMP_STRING => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        _ => text.chars().map(|it| u8::try_from(it).expect("it is Latin-1")).collect(),
    };
    sequence(&[&der(6, &oid), &der(tag, &value)])
}

fn subject(random: &mut Random, has_legacy_charsets: bool) -> Vec<u8> {
    let mut parts = Vec::new();
    for _ in 0..=random.below(5) {
        let count = random.pick(&[1, 1, 1, 2, 3]);
        let mut set: Vec<_> = (0..count).map(|_| attribute(random, has_legacy_charsets)).collect();
        set.sort();
        set.dedup();
        parts.extend(der(0x31, &set.concat()));
    }
    der(0x30, &parts)
}

fn java_names(certificates: &[String]) -> Result<Vec<String>> {
    let lines = run_java("Subjects.java", Path::new("."), certificates)?;
    lines.iter().map(|it| Ok(String::from_utf8(BASE64_STANDARD.decode(it)?)?)).collect()
}

#[test]
fn generated_subjects_give_the_principals_of_java() -> Result<()> {
    if e2e::cache::is_skipped("the comparison of subjects", &["java"])? {
        return Ok(());
    }
    // Older Java updates read every string as UTF-8. Klamm follows the newer ones.
    let probe = certificate(&sequence(&[&der(0x31, &common_name(BMP_STRING, b"\0a"))]));
    let has_legacy_charsets = java_names(&[probe])? == ["CN=a"];
    println!("BMPString and Latin-1 are compared: {has_legacy_charsets}");
    let random = &mut Random::seeded()?;
    let certificates: Vec<String> =
        (0..COUNT).map(|_| certificate(&subject(random, has_legacy_charsets))).collect();
    for (certificate, expected) in certificates.iter().zip(java_names(&certificates)?) {
        let pem = format!("-----BEGIN CERTIFICATE-----\n{certificate}\n-----END CERTIFICATE-----");
        assert_eq!(auth::Certificate::parse_pem(pem.as_bytes())?[0].subject, expected, "{pem}");
    }
    Ok(())
}
