//! Generates a decoder call for each row of the broker's API table.

use std::io::Write;

fn main() -> std::io::Result<()> {
    let table = include_str!("../broker/server/src/api/mod.rs");
    let folder = std::env::var("OUT_DIR").map_err(std::io::Error::other)?;
    let mut out = std::fs::File::create(format!("{folder}/decoders.rs"))?;
    writeln!(out, "match key {{")?;
    for (api, _) in table.lines().filter_map(|line| line.trim().split_once(" => ")) {
        if api.starts_with(char::is_uppercase) && api.chars().all(char::is_alphanumeric) {
            writeln!(out, "ApiKey::{api} => drop(wire::{api}Request::decode(reader, version)),")?;
        }
    }
    writeln!(out, "_ => {{}} }}")
}
