//! Emits a field's type, its default, and the code that reads and writes it.

use super::super::names;
use super::super::spec::{Field, Type};
use super::super::versions::{Condition, Versions};

/// The context in which a field's code is emitted.
#[derive(Clone, Copy)]
pub(super) struct FieldContext<'a> {
    /// The name of the enclosing struct.
    pub(super) struct_name: &'a str,
    /// The versions for which the code can run.
    pub(super) versions: Versions,
    /// An expression for whether the version is flexible, with compact lengths.
    pub(super) flex: &'a str,
    /// Whether this is the content of a tagged field.
    pub(super) in_tag: bool,
}

/// Returns the Rust type, without the `Option` of a nullable field.
fn plain_type(ty: &Type) -> String {
    match ty {
        Type::Bool => "bool".into(),
        Type::I8 => "i8".into(),
        Type::I16 => "i16".into(),
        Type::U16 => "u16".into(),
        Type::I32 => "i32".into(),
        Type::I64 => "i64".into(),
        Type::F64 => "f64".into(),
        Type::Uuid => "Uuid".into(),
        Type::Str => "Str".into(),
        Type::Bytes => "Bytes".into(),
        Type::Records => "Records".into(),
        Type::Struct(name) => name.clone(),
        Type::Array(element) => format!("Vec<{}>", plain_type(element)),
    }
}

/// Whether the field is an `Option`.
fn is_option(field: &Field) -> bool {
    !field.nullable.is_empty()
}

/// Returns the field's Rust type.
pub(super) fn rust_type(field: &Field) -> String {
    let plain = plain_type(&field.ty);
    if is_option(field) { format!("Option<{plain}>") } else { plain }
}

/// Converts a numeric default to a Rust expression.
fn number(text: &str, ty: &str) -> String {
    let digits = text.strip_prefix("0x");
    let value = digits
        .map_or_else(|| text.parse::<i64>(), |digits| i64::from_str_radix(digits, 16))
        .expect("a specification's default is a number");
    match (ty, value) {
        ("i64", i64::MAX) => "i64::MAX".into(),
        ("i32", 2_147_483_647) => "i32::MAX".into(),
        ("i32", -2_147_483_648) => "i32::MIN".into(),
        _ => value.to_string(),
    }
}

/// Returns the field's default, if it differs from the Rust type's `Default`.
pub(super) fn custom_default(field: &Field) -> Option<String> {
    let text = field.default.as_deref();
    if is_option(field) {
        return match text {
            Some("null") => None,
            None => Some("Some(Default::default())".into()),
            Some(text) => Some(format!("Some(Str::from_static({text:?}))")),
        };
    }
    let text = text?;
    let value = match &field.ty {
        Type::Bool => text.to_lowercase(),
        Type::Str => format!("Str::from_static({text:?})"),
        numeric => number(text, &plain_type(numeric)),
    };
    (value != "0" && value != "false").then_some(value)
}

/// Returns the field's default as an expression.
pub(super) fn default(field: &Field) -> String {
    if let Some(custom) = custom_default(field) {
        return custom;
    }
    if is_option(field) {
        return "None".into();
    }
    match &field.ty {
        Type::Bool => "false".into(),
        Type::F64 => "0.0".into(),
        Type::Uuid => "Uuid::ZERO".into(),
        Type::Str => "Str::EMPTY".into(),
        Type::Bytes => "Bytes::new()".into(),
        Type::Records => "Records::EMPTY".into(),
        Type::Struct(name) => format!("{name}::default()"),
        Type::Array(_) => "Vec::new()".into(),
        Type::I8 | Type::I16 | Type::U16 | Type::I32 | Type::I64 => "0".into(),
    }
}

/// Returns an expression for whether the field has its default value.
pub(super) fn is_default(field: &Field) -> String {
    let access = format!("self.{}", names::field(&field.name));
    match (&field.ty, custom_default(field)) {
        (_, None) if is_option(field) => format!("{access}.is_none()"),
        (Type::Str | Type::Bytes | Type::Array(_), Some(_))
            if is_option(field) && field.default.is_none() =>
        {
            let empty = match field.ty {
                Type::Array(_) => "Vec::is_empty",
                Type::Bytes => "Bytes::is_empty",
                _ => "|x| x.is_empty()",
            };
            format!("{access}.as_ref().is_some_and({empty})")
        }
        (Type::Bool, None) => format!("!{access}"),
        (Type::Bool, Some(_)) => access,
        (Type::Str | Type::Bytes | Type::Records | Type::Array(_), None) => {
            format!("{access}.is_empty()")
        }
        _ => format!("{access} == {}", default(field)),
    }
}

/// Returns an expression for whether the field differs from its default value.
pub(super) fn is_set(field: &Field) -> String {
    let is_default_expr = is_default(field);
    match is_default_expr.strip_suffix(".is_none()") {
        Some(access) => format!("{access}.is_some()"),
        None if is_default_expr.contains(" == ") => is_default_expr.replacen(" == ", " != ", 1),
        None if is_default_expr.starts_with('!') => is_default_expr.replacen('!', "", 1),
        None => format!("!{is_default_expr}"),
    }
}

/// Returns the `Reader` and `Writer` method for a type.
fn method(ty: &Type) -> &'static str {
    match ty {
        Type::Bool => "bool",
        Type::I8 => "i8",
        Type::I16 => "i16",
        Type::U16 => "u16",
        Type::I32 => "i32",
        Type::I64 => "i64",
        Type::F64 => "f64",
        Type::Uuid => "uuid",
        Type::Str => "str",
        Type::Bytes => "bytes",
        Type::Records => "records",
        Type::Array(_) => "array",
        Type::Struct(_) => "read",
    }
}

/// Whether a type is encoded with a length prefix. Arrays are handled separately.
fn has_length(ty: &Type) -> bool {
    matches!(ty, Type::Str | Type::Bytes | Type::Records)
}

/// Returns an expression that reads the field.
pub(super) fn read(field: &Field, ctx: FieldContext<'_>, element_min_bytes: usize) -> String {
    let plain = read_plain(&field.ty, ctx, element_min_bytes, false);
    if !is_option(field) {
        return plain;
    }
    let nullable = match &field.ty {
        Type::Struct(_) => {
            let present = if ctx.in_tag { "tag_present" } else { "present" };
            format!("if r.{present}()? {{ Some({plain}) }} else {{ None }}")
        }
        ty => read_plain(ty, ctx, element_min_bytes, true),
    };
    match field.nullable.condition(ctx.versions) {
        Condition::Always => nullable,
        Condition::Never => format!("Some({plain})"),
        Condition::When(condition) => {
            format!("if {condition} {{ {nullable} }} else {{ Some({plain}) }}")
        }
    }
}

fn read_plain(
    ty: &Type,
    ctx: FieldContext<'_>,
    element_min_bytes: usize,
    nullable: bool,
) -> String {
    let flex = ctx.flex;
    let opt = if nullable { "_opt" } else { "" };
    match ty {
        Type::Struct(name) => format!("{name}::read(r, v)?"),
        Type::Array(element) => {
            let read_element = match &**element {
                Type::Struct(name) => format!("|r| {name}::read(r, v)"),
                ty if has_length(ty) => format!("|r| r.{}({flex})", method(ty)),
                ty => format!("Reader::{}", method(ty)),
            };
            format!("r.array{opt}({flex}, {element_min_bytes}, {read_element})?")
        }
        ty if has_length(ty) => format!("r.{}{opt}({flex})?", method(ty)),
        ty => format!("r.{}()?", method(ty)),
    }
}

/// Returns a statement that writes the field.
pub(super) fn write(field: &Field, ctx: FieldContext<'_>) -> String {
    let access = format!("self.{}", names::field(&field.name));
    if !is_option(field) {
        return write_plain(&field.ty, ctx, &access, &format!("&{access}"), "");
    }
    let required = format!(
        "required({access}.as_ref(), {}, v)?",
        super::field_label(ctx.struct_name, &field.name)
    );
    let plain = write_plain(&field.ty, ctx, &required, &required, "");
    let nullable = match &field.ty {
        Type::Struct(_) => {
            let present = if ctx.in_tag { "tag_present" } else { "present" };
            format!(
                "w.{present}({access}.is_some()); if let Some(x) = &{access} {{ x.write(w, v)?; }}"
            )
        }
        ty => write_plain(ty, ctx, &access, &format!("{access}.as_ref()"), "_opt"),
    };
    match field.nullable.condition(ctx.versions) {
        Condition::Always => nullable,
        Condition::Never => plain,
        Condition::When(condition) => format!("if {condition} {{ {nullable} }} else {{ {plain} }}"),
    }
}

/// Emits a write call. `access` is an expression for the value, and `borrowed` one for a reference
/// to it.
fn write_plain(
    ty: &Type,
    ctx: FieldContext<'_>,
    access: &str,
    borrowed: &str,
    opt: &str,
) -> String {
    let flex = ctx.flex;
    match ty {
        Type::Struct(_) => format!("{access}.write(w, v)?;"),
        Type::Array(element) => match &**element {
            Type::Struct(_) => format!("w.array{opt}({flex}, {borrowed}, |w, x| x.write(w, v))?;"),
            ty if has_length(ty) => {
                format!("w.array{opt}({flex}, {borrowed}, |w, x| w.{}({flex}, x))?;", method(ty))
            }
            ty => format!("w.plain{opt}({flex}, {borrowed}, Writer::{})?;", method(ty)),
        },
        ty if has_length(ty) => format!("w.{}{opt}({flex}, {borrowed})?;", method(ty)),
        ty => format!("w.{}({access});", method(ty)),
    }
}
