//! Compatibility verdicts in both directions. `cargo xtask check schemas` checks the tables against their sources.

use schemas::{Format, Schema};

use crate::{parse, proto, record};

fn check(format: Format, table: &str, expand: fn(&str) -> String) {
    let rows: Vec<_> = table.lines().filter(|line| !line.starts_with('#')).collect();
    assert!(rows.len() >= 60);
    let mut failures = Vec::new();
    for row in rows {
        let columns: Vec<_> = row.split(" | ").collect();
        let [old, new] = [1, 2].map(|index| parse(format, &expand(columns[index])));
        let (backward, forward) = (new.can_read(&old), old.can_read(&new));
        if columns[0]
            != [["none", "forward"], ["backward", "full"]][usize::from(backward.is_ok())]
                [usize::from(forward.is_ok())]
        {
            failures.push(format!("{row}: {backward:?}, {forward:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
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
fn an_imported_protobuf_message_may_move() {
    let imported = |package: &str, fields: &str| {
        let text = proto(&format!(r#"import "c.proto"; message M {{ {package}.C c = 1; }}"#));
        let file = proto(&format!("package {package}; message C {{ {fields} }}"));
        Schema::parse(Format::Protobuf, &text, &[("c.proto", &file)]).expect("the schema is valid")
    };
    let old = imported("a", "int32 n = 1;");
    let inlined =
        parse(Format::Protobuf, &proto("message M { C c = 1; } message C { int64 n = 1; }"));
    assert_eq!(inlined.can_read(&old), Ok(()));
    assert!(old.can_read(&inlined).is_err());
    assert_eq!(imported("b", "int32 n = 1;").can_read(&old), Ok(()));
    assert!(imported("b", "string n = 1;").can_read(&old).is_err());
}

#[test]
fn json() {
    check(Format::Json, include_str!("json.txt"), str::to_owned);
}
