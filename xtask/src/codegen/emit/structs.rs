//! Emits a struct: its fields, its `Default` impl, and its read and write methods.

use std::fmt::Write as _;

use super::super::names;
use super::super::spec::{Field, Spec, Struct, Type};
use super::super::versions::{Condition, Versions};
use super::values::{self, FieldContext};

/// Emits the code of one struct.
pub(super) fn emit_struct(spec: &Spec, def: &Struct) -> String {
    let mut out = String::new();
    definition(&mut out, spec, def);
    defaults(&mut out, def);
    let (read, write) = (read(spec, def), write(spec, def));
    let _ = writeln!(out, "impl {} {{\n{read}\n{write}}}\n", def.name);
    out
}

fn definition(out: &mut String, spec: &Spec, def: &Struct) {
    let derives = if def.fields.iter().any(|f| values::custom_default(f).is_some()) {
        "Clone, Debug, PartialEq"
    } else {
        "Clone, Debug, Default, PartialEq"
    };
    if def.name == spec.name {
        let _ = writeln!(out, "/// `{}`, {}.", spec.name, super::versions_text(spec));
    } else {
        let _ = writeln!(out, "/// `{}` of [`{}`].", def.name, spec.name);
    }
    let _ = writeln!(out, "#[derive({derives})]\npub struct {} {{", def.name);
    for field in &def.fields {
        let (name, ty) = (names::field(&field.name), values::rust_type(field));
        let _ = writeln!(out, "/// {}\npub {name}: {ty},", field_text(field, def));
    }
    let _ = writeln!(out, "/// Tagged fields that this build does not know.");
    let _ = writeln!(out, "pub unknown: TaggedFields,\n}}\n");
}

/// Returns a field's doc comment, for example "Versions 7 to 18; may be null; tag 0; default `-1`."
fn field_text(field: &Field, def: &Struct) -> String {
    let present = field.versions.intersect(def.versions);
    let mut text = match (present.first == def.versions.first, present.last == def.versions.last) {
        (true, true) => "In every version".to_owned(),
        (false, true) => format!("Since version {}", present.first),
        (true, false) => format!("Until version {}", present.last),
        (false, false) if present.first == present.last => format!("In version {}", present.first),
        (false, false) => format!("Versions {} to {}", present.first, present.last),
    };
    match field.nullable.condition(present) {
        Condition::Never => {}
        Condition::Always => text.push_str("; may be null"),
        Condition::When(_) => {
            let _ = write!(text, "; may be null since version {}", field.nullable.first);
        }
    }
    if !field.tagged.is_empty() {
        let _ = write!(text, "; tag {}", field.tag);
    }
    if let Some(default) = field.default.as_deref().filter(|default| *default != "null") {
        let _ = write!(text, "; default `{default}`");
    }
    if field.ignorable && present != def.versions {
        text.push_str("; dropped where absent");
    }
    text + "."
}

fn defaults(out: &mut String, def: &Struct) {
    if def.fields.iter().all(|f| values::custom_default(f).is_none()) {
        return;
    }
    let _ = writeln!(out, "impl Default for {} {{\nfn default() -> Self {{\nSelf {{", def.name);
    for field in &def.fields {
        let _ = writeln!(out, "{}: {},", names::field(&field.name), values::default(field));
    }
    let _ = writeln!(out, "unknown: TaggedFields::EMPTY,\n}}\n}}\n}}\n");
}

/// Returns the versions in which the field is not a tagged field.
fn untagged_versions(field: &Field) -> Versions {
    field.versions.minus(field.tagged)
}

/// Returns an expression for whether the version is flexible, and the statement that defines the
/// variable it uses, if any.
fn flexibility(spec: &Spec, def: &Struct) -> (&'static str, String) {
    match spec.flexible.condition(def.versions) {
        Condition::Always => ("true", String::new()),
        Condition::Never => ("false", String::new()),
        Condition::When(condition) => ("flex", format!("let flex = {condition};\n")),
    }
}

fn field_context<'a>(def: &'a Struct, field: &Field, flex: &'a str) -> FieldContext<'a> {
    FieldContext {
        struct_name: &def.name,
        versions: def.versions.intersect(untagged_versions(field)),
        flex: if field.never_flexible { "false" } else { flex },
        in_tag: false,
    }
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').any(|token| token == word)
}

/// Emits a function whose version parameter is named `v`, or `_v` if the body does not use it.
fn function(signature: &str, return_type: &str, body: &str) -> String {
    let v = if has_word(body, "v") { "v" } else { "_v" };
    format!("{signature}, {v}: i16) -> {return_type} {{\n{body}}}\n")
}

fn read(spec: &Spec, def: &Struct) -> String {
    let (flex, flex_line) = flexibility(spec, def);
    let tagged = def.fields.iter().any(|field| !field.tagged.intersect(def.versions).is_empty());
    let mut fields = String::new();
    for field in &def.fields {
        let ctx = field_context(def, field, flex);
        let value = values::read(field, ctx, element_min_bytes(spec, field, def.versions));
        let value = match untagged_versions(field).condition(def.versions) {
            Condition::Always => value,
            Condition::Never => values::default(field),
            Condition::When(condition) => {
                format!("if {condition} {{ {value} }} else {{ {} }}", values::default(field))
            }
        };
        let _ = writeln!(fields, "{}: {value},", names::field(&field.name));
    }
    let mut body = String::new();
    if tagged {
        let _ =
            writeln!(body, "let mut this = Self {{\n{fields}unknown: TaggedFields::EMPTY,\n}};");
        let loops = format!("for _ in 0..r.tag_count()? {{\n{}}}\n", read_tags(spec, def));
        match flex {
            "true" => body.push_str(&loops),
            _ => {
                let _ = writeln!(body, "if flex {{\n{loops}}}");
            }
        }
        body.push_str("Ok(this)\n");
    } else {
        let _ = writeln!(body, "Ok(Self {{\n{fields}unknown: r.tags({flex})?,\n}})");
    }
    let body = if has_word(&body, "flex") { flex_line + &body } else { body };
    function("fn read(r: &mut Reader", "Result<Self, DecodeError>", &body)
}

fn read_tags(spec: &Spec, def: &Struct) -> String {
    let mut out = String::from("let (tag, mut field) = r.tag()?;\nmatch tag {\n");
    for field in def.fields.iter().filter(|field| !field.tagged.intersect(def.versions).is_empty())
    {
        let versions = def.versions.intersect(field.tagged);
        let ctx = FieldContext { struct_name: &def.name, versions, flex: "true", in_tag: true };
        let value = values::read(field, ctx, element_min_bytes(spec, field, versions));
        let guard = match field.tagged.condition(def.versions.intersect(spec.flexible)) {
            Condition::When(condition) => format!(" if {condition}"),
            Condition::Always | Condition::Never => String::new(),
        };
        let _ = writeln!(
            out,
            "{}{guard} => {{\nlet r = &mut field;\nthis.{} = {value};\nr.finish()?;\n}}",
            field.tag,
            names::field(&field.name),
        );
    }
    out + "_ => this.unknown.push(tag, field.take_rest()),\n}\n"
}

fn write(spec: &Spec, def: &Struct) -> String {
    let (flex, flex_line) = flexibility(spec, def);
    let mut body = String::new();
    for field in &def.fields {
        write_field(&mut body, def, field, flex);
    }
    let mut tagged: Vec<_> = def
        .fields
        .iter()
        .filter(|field| !field.tagged.intersect(def.versions).is_empty())
        .collect();
    tagged.sort_by_key(|field| field.tag);
    if tagged.is_empty() {
        let _ = writeln!(body, "w.tags({flex}, &self.unknown, \"{}\", v)", def.name);
    } else {
        let tags = write_tags(spec, def, &tagged);
        if flex == "true" {
            body.push_str(&tags);
        } else {
            let otherwise = format!("w.tags(false, &self.unknown, \"{}\", v)", def.name);
            let _ = writeln!(body, "if flex {{\n{tags}}} else {{ {otherwise} }}");
        }
    }
    let body = if has_word(&body, "flex") { flex_line + &body } else { body };
    function("fn write(&self, w: &mut Writer", "Result<(), EncodeError>", &body)
}

fn write_field(out: &mut String, def: &Struct, field: &Field, flex: &str) {
    let value = values::write(field, field_context(def, field, flex));
    let absent = format!(
        "absent({}, {}, v)?;",
        values::is_default(field),
        super::field_label(&def.name, &field.name)
    );
    let absent = (!field.ignorable).then_some(absent);
    let _ = match (
        untagged_versions(field).condition(def.versions),
        field.versions.condition(def.versions),
    ) {
        (Condition::Always, _) => writeln!(out, "{value}"),
        (Condition::When(condition), present) => {
            let otherwise = match (present, absent) {
                (Condition::When(present), Some(absent)) if present == condition => {
                    format!("else {{ {absent} }}")
                }
                (Condition::When(present), Some(absent)) => {
                    format!("else if !({present}) {{ {absent} }}")
                }
                _ => String::new(),
            };
            writeln!(out, "if {condition} {{ {value} }} {otherwise}")
        }
        (Condition::Never, Condition::When(present)) => match absent {
            Some(absent) => writeln!(out, "if {} {{ {absent} }}", negated(&present)),
            None => Ok(()),
        },
        (Condition::Never, _) => Ok(()),
    };
}

fn negated(condition: &str) -> String {
    match condition {
        condition if condition.starts_with("v >= ") => condition.replacen(">=", "<", 1),
        condition if condition.starts_with("v <= ") => condition.replacen("<=", ">", 1),
        condition => format!("!({condition})"),
    }
}

fn write_tags(spec: &Spec, def: &Struct, tagged: &[&Field]) -> String {
    let (mut flags, mut count, mut fields) = (String::new(), Vec::new(), String::new());
    for field in tagged {
        let (tag, versions) = (field.tag, def.versions.intersect(field.tagged));
        let set = values::is_set(field);
        let set = match field.tagged.condition(def.versions.intersect(spec.flexible)) {
            Condition::When(condition) => format!("{condition} && {set}"),
            Condition::Always | Condition::Never => set,
        };
        let ctx = FieldContext { struct_name: &def.name, versions, flex: "true", in_tag: true };
        let value = values::write(field, ctx);
        let _ = writeln!(flags, "let tag_{tag} = {set};");
        count.push(format!("usize::from(tag_{tag})"));
        let _ = writeln!(
            fields,
            "if tag_{tag} {{ w.tag(&mut unknown, {tag}, |w| {{ {value} Ok(()) }})?; }}"
        );
    }
    format!(
        "{flags}let mut unknown = self.unknown.as_slice();\n\
         w.tag_count({}, &self.unknown)?;\n{fields}w.tags_rest(unknown)\n",
        count.join(" + "),
    )
}

/// Returns the minimum encoded size of an element of the array `field`.
fn element_min_bytes(spec: &Spec, field: &Field, versions: Versions) -> usize {
    let Type::Array(element) = &field.ty else { return 0 };
    let versions = versions.intersect(field.versions);
    (versions.first..=versions.last)
        .map(|version| type_min_bytes(spec, element, false, version))
        .min()
        .expect("a field is in some version")
        .max(1)
}

fn type_min_bytes(spec: &Spec, ty: &Type, nullable: bool, version: i16) -> usize {
    let flexible = spec.flexible.contains(version);
    match ty {
        Type::Bool | Type::I8 => 1,
        Type::I16 | Type::U16 => 2,
        Type::I32 => 4,
        Type::I64 | Type::F64 => 8,
        Type::Uuid => 16,
        Type::Str | Type::Bytes | Type::Records | Type::Array(_) if flexible => 1,
        Type::Str => 2,
        Type::Bytes | Type::Records | Type::Array(_) => 4,
        Type::Struct(_) if nullable => 1,
        Type::Struct(name) => {
            let fields = &spec.find(name).fields;
            let present = fields.iter().filter(|field| untagged_versions(field).contains(version));
            let sum: usize = present
                .map(|f| type_min_bytes(spec, &f.ty, f.nullable.contains(version), version))
                .sum();
            sum + usize::from(flexible)
        }
    }
}
