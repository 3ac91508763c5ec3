//! `klamm schema list` and `klamm schema get`.

use std::io::IsTerminal;

use client::admin::protection::ObjectKind;
use serde_json::{Value, json};

use super::{get, items, text, versions_path};
use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::owner::Owner;
use crate::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct ListArgs {
    /// List the versions of this subject
    subject: Option<String>,
    /// Include soft-deleted versions
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, clap::Args)]
pub(crate) struct GetArgs {
    /// Subject, such as orders-value
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// Version [default: the latest]
    #[arg(id = "number", value_name = "VERSION")]
    version: Option<u32>,
    /// Schema id, instead of a subject
    #[arg(long, conflicts_with = "subject")]
    id: Option<u32>,
    #[command(flatten)]
    output: Format,
}

pub(super) async fn list(args: &ListArgs, session: &Session) -> Result<(), Failure> {
    let (admin, query) = (session.admin()?, format!("?deleted={}", args.deleted));
    let listing = args.subject.as_deref().map_or("/subjects".to_owned(), versions_path);
    let (mut rows, mut table) = (Vec::new(), Table::new(&["SUBJECT", "VERSION", "ID", "TYPE", ""]));
    let owners = Owner::all(&admin, ObjectKind::Subject).await?;
    for item in items(&get(&admin, &format!("{listing}{query}")).await?) {
        let path = match item {
            Value::String(subject) => format!("{}/latest", versions_path(subject)),
            version => format!("{listing}/{version}"),
        };
        let response = get(&admin, &(path + &query)).await?;
        let ([subject, version, id, format], deleted) = (
            ["subject", "version", "id", "schemaType"].map(|key| &response[key]),
            response["deleted"] == true,
        );
        let owner = owners.get(text(subject));
        let declared = owner.map(|it| format!("declared by {}", it.0)).unwrap_or_default();
        table.row([
            diagnostics::names::visible(text(subject)).as_str(),
            &version.to_string(),
            &id.to_string(),
            text(format),
            if deleted { "deleted" } else { &declared },
        ]);
        rows.push(json!({
            "subject": subject, "version": version, "id": id, "schemaType": format,
            "deleted": deleted, "owner": owner,
        }));
    }
    args.output.print(&rows, |_| table.print())
}

pub(super) async fn print_schema(args: &GetArgs, session: &Session) -> Result<(), Failure> {
    let target = match (&args.subject, args.version) {
        (Some(subject), Some(version)) => {
            format!("{}/{version}?deleted=true", versions_path(subject))
        }
        (Some(subject), None) => format!("{}/latest", versions_path(subject)),
        (None, _) => format!("/schemas/ids/{}", args.id.unwrap_or_default()),
    };
    let response = get(&session.admin()?, &target).await?;
    let schema = text(&response["schema"]).trim_end();
    if args.output == Format::Json {
        output::json(&response)
    } else if std::io::stdout().is_terminal() {
        output::line(output::printable_lines(schema))
    } else {
        output::line(schema)
    }
}
