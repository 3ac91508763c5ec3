//! Compatibility verdicts in both directions. `cargo xtask schemas` checks the tables against their sources.

use schemas::Format;

use crate::{parse, proto, record};

fn check(format: Format, table: &str, expand: fn(&str) -> String) {
    let rows: Vec<_> = table.lines().filter(|line| !line.starts_with('#')).collect();
    assert!(rows.len() >= 60);
    let mut wrong = Vec::new();
    for row in rows {
        let columns: Vec<_> = row.split(" | ").collect();
        let [old, new] = [1, 2].map(|index| parse(format, &expand(columns[index])));
        let (backward, forward) = (new.can_read(&old), old.can_read(&new));
        if columns[0]
            != [["none", "forward"], ["backward", "full"]][usize::from(backward.is_ok())]
                [usize::from(forward.is_ok())]
        {
            wrong.push(format!("{row}: {backward:?}, {forward:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn avro() {
    check(Format::Avro, include_str!("avro.txt"), |it| {
        if it.starts_with(r#"{"name""#) { record(it) } else { it.to_owned() }
    });
}

#[test]
fn protobuf() {
    check(Format::Protobuf, include_str!("protobuf.txt"), proto);
}

#[test]
fn json() {
    check(Format::Json, include_str!("json.txt"), str::to_owned);
}
