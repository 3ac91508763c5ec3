//! `klamm user`: SCRAM credentials, which also serve PLAIN logins.

use std::path::PathBuf;

use auth::sasl::Mechanism;
use auth::sasl::scram::{self, Hash};
use clap::builder::NonEmptyStringValueParser;
use client::admin::protection::ObjectKind;
use client::admin::{AclFilter, ConfigResource, Permission};
use client::admin::{CredentialInfo, NewCredential};
use client::{Admin, ClusterOptions};
use diagnostics::names::{check_name, visible};
use serde_json::json;

use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::owner::Owner;
use crate::security::password;
use crate::session::{self, Session};

#[derive(Debug, clap::Args)]
pub(crate) struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
}

#[derive(Debug, clap::Subcommand)]
enum UserCommand {
    /// List users and their mechanisms
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        output: Format,
    },
    /// Create a user with a password
    Create {
        #[command(flatten)]
        credential: CredentialArgs,
        /// SCRAM mechanisms, separated by commas
        #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = hash, default_value = "SCRAM-SHA-256,SCRAM-SHA-512")]
        mechanism: Vec<Hash>,
    },
    /// Change a user's password, which closes the user's connections
    SetPassword(CredentialArgs),
    /// Delete a user's credentials and Allow ACLs; Deny ACLs and quotas are kept
    Revoke {
        /// User name, or the subject of a certificate
        name: String,
    },
    /// Delete a user's credentials and close the user's connections; ACLs and quotas are kept
    #[command(visible_alias = "rm")]
    Delete {
        /// User name
        name: String,
    },
}

#[derive(Debug, clap::Args)]
struct CredentialArgs {
    /// User name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// File with the new password, or - for standard input [default: a prompt]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Generate a password and print it
    #[arg(long, conflicts_with = "password_file")]
    generate: bool,
    /// SCRAM iterations, from 4096 to 16384 [default: unchanged, or 4096]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(4096..=16384))]
    iterations: Option<u32>,
}

fn hash(name: &str) -> Result<Hash, &'static str> {
    match Mechanism::parse(name) {
        Ok(Mechanism::Scram(hash)) => Ok(hash),
        _ => Err("expected SCRAM-SHA-256 or SCRAM-SHA-512; either also serves PLAIN logins"),
    }
}

pub(crate) async fn run(args: &UserArgs, session: &Session) -> Result<(), Failure> {
    let options = session.options()?;
    let login = options.security.login.as_deref().map(auth::Login::mechanism);
    let admin = Admin::new(session::client(options.clone()));
    if let UserCommand::Create { credential: CredentialArgs { name, .. }, .. }
    | UserCommand::SetPassword(CredentialArgs { name, .. })
    | UserCommand::Revoke { name }
    | UserCommand::Delete { name } = &args.command
        && let Some(warning) = admin.static_user_warning(name).await?
    {
        output::warning(output::printable(&warning));
    }
    match &args.command {
        UserCommand::List { output } => list(&admin, *output).await,
        UserCommand::Revoke { name } => revoke(&admin, name).await,
        UserCommand::Create { credential, mechanism } => {
            let name = &credential.name;
            check_name("user", name)?;
            if !admin.describe_credentials(Some(name)).await?.is_empty() {
                return Err(Failure::new(format!("user {name:?} already exists"))
                    .hint("use `klamm user set-password`"));
            }
            credential
                .store(
                    &admin,
                    &options,
                    mechanism.iter().map(|hash| (*hash, *scram::ITERATIONS.start())),
                    "created",
                )
                .await
        }
        UserCommand::SetPassword(credential) => {
            let stored = existing(&admin, &credential.name, login).await?;
            credential
                .store(
                    &admin,
                    &options,
                    stored.iter().map(|it| (it.hash, it.iterations.unsigned_abs())),
                    "changed the password of",
                )
                .await
        }
        UserCommand::Delete { name } => {
            for stored in existing(&admin, name, login).await? {
                admin.delete_credential(name, stored.hash).await?;
            }
            output::line(format_args!("deleted user {}", visible(name)))
        }
    }
}

/// A user's credentials. The one for the mechanism of `login` is last, because changing it may end this session.
async fn existing(
    admin: &Admin,
    name: &str,
    login: Option<Mechanism>,
) -> Result<Vec<CredentialInfo>, Failure> {
    let mut stored = admin.describe_credentials(Some(name)).await?;
    if stored.is_empty() {
        return Err(
            Failure::new(format!("there is no user {name:?}")).hint("see `klamm user list`")
        );
    }
    stored.sort_by_key(|it| (login == Some(Mechanism::Scram(it.hash)), it.hash as i8));
    Ok(stored)
}

impl CredentialArgs {
    fn password(&self) -> Result<String, Failure> {
        const HINT: &str = "use --password-file or --generate";
        if self.generate {
            return Ok(scram::nonce(&*session::world().rng));
        }
        if let Some(path) = &self.password_file {
            return password::read(path);
        }
        let password = password::prompt(&format!("New password for {}", self.name), HINT)?;
        if password != password::prompt("Repeat the password", HINT)? {
            return Err(Failure::new("the passwords differ; nothing was changed"));
        }
        Ok(password)
    }

    /// Stores the password for each mechanism, given with its default iteration count.
    async fn store(
        &self,
        admin: &Admin,
        options: &ClusterOptions,
        mechanisms: impl Iterator<Item = (Hash, u32)>,
        verb: &str,
    ) -> Result<(), Failure> {
        let password = self.password()?;
        if self.generate {
            // Printed first: if a later step fails, the password may already be in effect.
            output::line(&password)?;
        }
        for (hash, iterations) in mechanisms {
            let iterations = self.iterations.unwrap_or(iterations);
            let salt = scram::nonce(&*session::world().rng);
            let credential = NewCredential {
                user: &self.name,
                hash,
                password: &password,
                iterations,
                salt: Some(salt.as_bytes()),
            };
            match (admin.set_credential(&credential).await, options.security.login.as_deref()) {
                // Changing the logged-in user's password can close the connection before the
                // response. Retry with the new password.
                (
                    Err(client::Error::Authentication { .. }),
                    Some(auth::Login::Password { scram, user, .. }),
                ) if *user == self.name => {
                    let login = auth::Login::Password {
                        scram: *scram,
                        user: user.clone(),
                        password: password.clone(),
                    };
                    let mut options = options.clone();
                    options.security.login = Some(login.into());
                    Admin::new(session::client(options)).set_credential(&credential).await?;
                }
                (result, _) => result?,
            }
        }
        output::note(format_args!("{verb} user {}", visible(&self.name)));
        Ok(())
    }
}

async fn revoke(admin: &Admin, name: &str) -> Result<(), Failure> {
    if let Some(Owner(it)) = Owner::of(admin, ObjectKind::User, name).await?
        && !it.is_orphaned
    {
        return Err(Failure::new(format!("{} declares user {name:?}", it.owner))
            .hint("delete that resource"));
    }
    let credentials = admin.describe_credentials(Some(name)).await?;
    for stored in &credentials {
        admin.delete_credential(name, stored.hash).await?;
    }
    let filter = AclFilter {
        principal: Some(format!("User:{name}")),
        permission: Some(Permission::Allow),
        ..AclFilter::default()
    };
    deny_where_open_by_default(admin, &filter).await?;
    let acls = match admin.delete_acls(&[filter]).await {
        Err(error) if error.code() == Some(wire::ErrorCode::SecurityDisabled) => 0,
        deleted => deleted?.len(),
    };
    if credentials.len() + acls == 0 {
        return Err(Failure::new(format!("user {name:?} has no credential or Allow ACL"))
            .hint("see `klamm user list`"));
    }
    if credentials.is_empty() {
        output::warning(
            "the user has no password here; its certificate or token still logs in, with the rights of User:*",
        );
    }
    output::line(format_args!(
        "revoked user {}: {} credential(s), {acls} ACL(s)",
        visible(name),
        credentials.len()
    ))
}

/// With `allow.everyone.if.no.acl.found`, deleting the last ACL of a resource would open it to all users.
async fn deny_where_open_by_default(admin: &Admin, filter: &AclFilter) -> Result<(), Failure> {
    const SETTING: &str = "allow.everyone.if.no.acl.found";
    let mut acls = match admin.describe_acls(filter).await {
        Err(error) if error.code() == Some(wire::ErrorCode::SecurityDisabled) => Vec::new(),
        described => described?,
    };
    let broker = admin.describe_cluster().await?.brokers.first().map(|it| it.id);
    // Without the right to read the setting, it may be on.
    let settings =
        admin.describe_configs(&ConfigResource::Broker(broker), false).await.unwrap_or_default();
    if acls.is_empty()
        || settings.get(SETTING).is_some_and(|it| it.value.as_deref() == Some("false"))
    {
        return Ok(());
    }
    for acl in &mut acls {
        acl.permission = Permission::Deny;
    }
    admin.create_acls(&acls).await?;
    output::note(format_args!("its ACLs become Deny ACLs, so that {SETTING} opens nothing"));
    Ok(())
}

async fn list(admin: &Admin, format: Format) -> Result<(), Failure> {
    let mut stored = admin.describe_credentials(None).await?;
    let owners = Owner::all(admin, ObjectKind::User).await?;
    stored.sort_by_key(|it| (it.user.clone(), it.hash as i8));
    let (mut table, mut rows) = (
        Table::new(&[
            "NAME",
            "MECHANISM",
            "ITERATIONS",
            if owners.is_empty() { "" } else { "OWNER" },
        ]),
        Vec::new(),
    );
    for CredentialInfo { user, hash, iterations } in stored {
        let mechanism = Mechanism::Scram(hash).name();
        let owner = owners.get(&user);
        table.row([
            &visible(&user),
            mechanism,
            &iterations.to_string(),
            &owner.map(|it| it.0.to_string()).unwrap_or_default(),
        ]);
        rows.push(json!({ "name": user, "mechanism": mechanism, "iterations": iterations, "owner": owner }));
    }
    format.print(&rows, |_| table.print())
}
