//! `klamm schema import`: copies another registry. It checks everything before it writes, and can be repeated.

use error_report::ToReport;
use schemas::registry::import::{Written, end_of_import, read, remove_unsupported, write};
use serde_json::{Value, json};

use super::source::SourceArgs;
use super::{get, print};
use crate::failure::Failure;
use crate::output::{self, Format, pluralize};
use crate::session::{self, Session};

#[derive(Debug, clap::Args)]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Import the rest if some versions are not supported. Their ids stay reserved
    #[arg(long)]
    skip_unsupported: bool,
    #[command(flatten)]
    output: Format,
}

pub(super) async fn run(args: &ImportArgs, session: &Session) -> Result<(), Failure> {
    let (source, admin) = (args.source.open(session::world())?, session.admin()?);
    let mut previous = get(&admin, "/mode").await?;
    if previous["mode"] == "IMPORT" {
        // An earlier import was killed.
        previous["mode"] = "READWRITE".into();
    }
    let mut contents =
        read(&async |target: &str| source.get(target).await).await.map_err(Failure::new)?;
    let mode = contents.import_mode();
    let skipped = remove_unsupported(&mut contents);
    skipped.iter().for_each(|it| output::warning(output::printable(it)));
    if !skipped.is_empty() && !args.skip_unsupported {
        let count = pluralize(skipped.len(), "version");
        return Err(Failure::new(format!("{count} cannot be imported, so nothing was changed"))
            .hint("use --skip-unsupported to import the others"));
    }
    admin.registry("PUT", "/mode?force=true", &mode).await?;
    let send = async |method: &str, target: &str, body: &Value| {
        admin.registry(method, target, body).await.map_err(|error| error.to_report())
    };
    let written = tokio::select! {
        biased;
        _ = session::shutdown_signal() => Err(Failure::new("the import was interrupted")),
        written = write(&send, &contents) => Ok(written),
    };
    let random_bits = admin.cluster().world().rng.next_u64("schema-id-jump");
    let restored =
        admin.registry("PUT", "/mode", &end_of_import(&previous["mode"], random_bits)).await;
    let hint = "what was imported is kept, and the import can be repeated";
    let Written { errors, warnings } = written.map_err(|failure| failure.or_hint(hint))?;
    if let Some((first, others)) = errors.split_first() {
        others.iter().for_each(output::warning);
        return Err(Failure::new(first).or_hint(hint));
    }
    warnings.iter().for_each(|it| output::warning(output::printable(it)));
    restored?;
    if !contents.modes.is_empty() {
        let subjects = contents.modes.join(", ");
        output::warning(format_args!("modes were not copied: {}", output::printable(&subjects)));
    }
    let count = contents.versions.len();
    let mut line = format!("imported {}", pluralize(count, "version"));
    if !skipped.is_empty() {
        line += &format!(", skipped {}", skipped.len());
    }
    print(args.output, &json!({"versions": count, "skipped": skipped}), &line)
}
