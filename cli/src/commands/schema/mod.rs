//! `klamm schema`: manages the schema registry through a Kafka connection.

mod change;
mod codec;
mod file;
mod import;
mod show;
mod source;

use records::codec::{get, items, text, versions_path};
use serde_json::Value;

pub(crate) use self::codec::{DecodeArgs, Decoder, EncodeArgs};
use crate::failure::Failure;
use crate::output::{self, Format};
use crate::session::Connected;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum SchemaCommand {
    /// List subjects with their latest version, or the versions of one subject
    #[command(visible_alias = "ls")]
    List(Connected<show::ListArgs>),
    /// Print a schema
    Get(Connected<show::GetArgs>),
    /// Register a schema as the next version of a subject
    Register(Connected<change::RegisterArgs>),
    /// Check whether a schema could be registered; exits with status 1 if not
    Check(Connected<change::CheckArgs>),
    /// Choose the version that validation enforces, as a Schema resource does
    Declare(Connected<change::DeclareArgs>),
    /// Delete a subject or one of its versions
    Delete(Connected<change::DeleteArgs>),
    /// Copy all schemas from another registry, with their ids and versions
    Import(Connected<import::ImportArgs>),
}

pub(crate) fn run(command: &SchemaCommand) -> Result<(), Failure> {
    match command {
        SchemaCommand::List(args) => args.run(show::list),
        SchemaCommand::Get(args) => args.run(show::print_schema),
        SchemaCommand::Register(args) => args.run(change::register),
        SchemaCommand::Check(args) => args.run(change::check),
        SchemaCommand::Declare(args) => args.run(change::declare),
        SchemaCommand::Delete(args) => args.run(change::delete),
        SchemaCommand::Import(args) => args.run(import::run),
    }
}

/// Prints a result whose text is one line.
fn print(format: Format, json: &Value, line: &str) -> Result<(), Failure> {
    format.print(json, |_| output::line(output::printable(line)))
}
