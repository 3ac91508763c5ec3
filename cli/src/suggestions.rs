//! Adapts the commands that messages suggest to the way that the user has connected. Pasted as they are, they would go to `localhost`,
//! the default profile or the current context, which may be another cluster.

use std::sync::OnceLock;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use diagnostics::shell::quote;

/// The commands that work on local files and processes, also when the plugin suggests them.
const LOCAL_COMMANDS: [&str; 6] = [
    "doctor log",
    "doctor --report",
    "cluster recover",
    "cluster kill",
    "cluster start",
    "cluster stop",
];

/// The flags that select a cluster and log in to it. None takes a secret.
const CONNECTION_FLAGS: [&str; 12] = [
    "bootstrap",
    "profile",
    "command-config",
    "tls",
    "tls-ca",
    "tls-cert",
    "tls-key",
    "tls-server-name",
    "sasl-mechanism",
    "sasl-user",
    "sasl-password-file",
    "sasl-token-file",
];

/// The connection flags on the command line of `klamm`. Variables apply to a pasted command by themselves.
struct Connection {
    /// Each flag, after a space.
    flags: String,
    root: fn() -> Command,
}

static CONNECTION: OnceLock<Connection> = OnceLock::new();

/// Makes all later suggestions repeat the connection flags of this command line.
pub(crate) fn repeat_flags(matches: &ArgMatches, root: fn() -> Command) {
    assert!(CONNECTION.set(Connection::new(matches, root)).is_ok(), "a process runs one command");
}

impl Connection {
    fn new(mut matches: &ArgMatches, root: fn() -> Command) -> Self {
        while let Some((_, inner)) = matches.subcommand() {
            matches = inner;
        }
        let flag = |name: &str| {
            let id = name.replace('-', "_");
            let values = matches.try_get_raw(&id).ok()??;
            let value = Vec::from_iter(values.map(|it| it.to_string_lossy())).join(",");
            let text = if name == "tls" {
                " --tls".to_owned()
            } else {
                format!(" --{name}={}", quote(&value))
            };
            (matches.value_source(&id) == Some(ValueSource::CommandLine)).then_some(text)
        };
        Self { flags: CONNECTION_FLAGS.into_iter().filter_map(flag).collect(), root }
    }

    fn adapt_command(&self, command: &str) -> Option<String> {
        if self.flags.is_empty() {
            return None;
        }
        let arguments = command.strip_prefix("klamm ")?;
        let (options, operands) =
            arguments.split_at(arguments.find(" -- ").unwrap_or(arguments.len()));
        let selects_cluster = |word: &str| {
            ["-b", "--bootstrap", "--profile"].contains(&word.split('=').next().unwrap_or(word))
        };
        if options.ends_with(&self.flags)
            || options.split(' ').any(selects_cluster)
            || is_local(arguments)
            || arguments.starts_with("profile")
        {
            return None;
        }
        let mut root = (self.root)();
        root.build();
        let mut leaf = &root;
        let mut words = options.split(' ');
        while let Some(inner) = words.next().and_then(|word| leaf.find_subcommand(word)) {
            leaf = inner;
        }
        // A group of commands, such as `klamm topic`, cannot be run, so it gets no flags.
        let connects = !leaf.is_subcommand_required_set()
            && leaf.get_arguments().any(|it| it.get_id() == "bootstrap");
        connects.then(|| format!("klamm {options}{}{operands}", self.flags))
    }
}

fn is_local(arguments: &str) -> bool {
    LOCAL_COMMANDS.iter().any(|it| arguments.starts_with(it))
}

/// Replaces the commands in backticks for which `adapt` returns another.
fn replace_commands(message: &str, adapt: impl Fn(&str) -> Option<String>) -> String {
    let parts = message.split('`').enumerate().map(|(index, part)| {
        (index % 2 == 1).then(|| adapt(part)).flatten().unwrap_or_else(|| part.to_owned())
    });
    parts.collect::<Vec<_>>().join("`")
}

/// How the user has run the plugin.
pub(crate) struct Invocation {
    /// The names of the plugin's commands.
    pub(crate) commands: Vec<String>,
    /// The names and values of the flags that selected the Cluster.
    pub(crate) flags: Vec<(&'static str, String)>,
}

static INVOCATION: OnceLock<Invocation> = OnceLock::new();

/// Makes all later suggestions name the plugin and these flags.
pub(crate) fn use_plugin(invocation: Invocation) {
    assert!(INVOCATION.set(invocation).is_ok(), "a process runs one command");
}

/// Rewrites the commands that a message has in backticks.
pub(crate) fn adapt(message: &str) -> String {
    match (INVOCATION.get(), CONNECTION.get()) {
        (Some(plugin), _) => plugin.adapt(message),
        (None, Some(connection)) => replace_commands(message, |it| connection.adapt_command(it)),
        (None, None) => message.to_owned(),
    }
}

impl Invocation {
    fn adapt(&self, message: &str) -> String {
        replace_commands(message, |it| self.adapt_command(it))
    }

    fn adapt_command(&self, command: &str) -> Option<String> {
        let for_kubectl = command.strip_prefix("kubectl ");
        let Some(arguments) = for_kubectl.unwrap_or(command).strip_prefix("klamm ") else {
            let arguments = for_kubectl.filter(|it| *it != "klamm" && !it.starts_with('-'))?;
            // To kubectl itself, --cluster means something else.
            return Some(format!(
                "kubectl{} {arguments}",
                self.format_flags(|name| name != "cluster")
            ));
        };
        let name = arguments.split(' ').next()?;
        let is_served = self.commands.iter().any(|it| it == name) && !is_local(arguments);
        is_served.then(|| format!("kubectl klamm{} {arguments}", self.format_flags(|_| true)))
    }

    fn format_flags(&self, is_included: impl Fn(&str) -> bool) -> String {
        let flags = self.flags.iter().filter(|(name, _)| is_included(name));
        flags
            .map(|(name, value)| format!(" --{name}={}", quote(value)))
            .collect::<Vec<_>>()
            .concat()
    }
}

#[cfg(test)]
mod tests {
    use super::Invocation;

    #[test]
    fn suggested_commands_lead_to_the_selected_cluster() {
        let invocation = Invocation {
            commands: ["txn", "doctor"].map(str::to_owned).into(),
            flags: vec![("context", "a b".to_owned()), ("cluster", "c".to_owned())],
        };
        for (message, expected) in [
            (
                "run `klamm txn abort -- -x`",
                "run `kubectl klamm --context='a b' --cluster=c txn abort -- -x`",
            ),
            ("`kubectl klamm doctor`", "`kubectl klamm --context='a b' --cluster=c doctor`"),
            ("`kubectl delete pod p`", "`kubectl --context='a b' delete pod p`"),
        ] {
            assert_eq!(invocation.adapt(message), expected);
            assert_eq!(invocation.adapt(expected), expected);
        }
        let unchanged =
            "kubectl failed; `klamm`, `klamm up`, `kubectl klamm` or `klamm doctor log d`";
        assert_eq!(invocation.adapt(unchanged), unchanged);
    }
}
