//! Lists, sets and deletes SCRAM credentials (KIP-554). Passwords are salted here, and never sent.

use auth::sasl::scram::{self, Hash};
use wire::alter_user_scram_credentials::request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use wire::describe_user_scram_credentials::request::UserName;
use wire::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest, ErrorCode, Tag};

use super::Admin;
use crate::Error;

/// A stored credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialInfo {
    /// The user name.
    pub user: String,
    /// The mechanism.
    pub hash: Hash,
    /// The iteration count.
    pub iterations: i32,
}

/// A credential to store.
pub struct NewCredential<'a> {
    /// The user name.
    pub user: &'a str,
    /// The mechanism.
    pub hash: Hash,
    pub password: &'a str,
    /// The iteration count, from [`scram::ITERATIONS`].
    pub iterations: u32,
    /// `None` uses a random salt. Repeating a salt and password leaves the user's connections open.
    pub salt: Option<&'a [u8]>,
}

impl Admin {
    /// The credentials of one user, or of all. An unknown user has none.
    pub async fn describe_credentials(
        &self,
        user: Option<&str>,
    ) -> Result<Vec<CredentialInfo>, Error> {
        let users = user.map(|name| vec![UserName { name: name.into(), ..Default::default() }]);
        let request = DescribeUserScramCredentialsRequest { users, ..Default::default() };
        let context = "cannot list users";
        let response = self.call_batch(&request, context).await?;
        let mut credentials = Vec::new();
        for result in response
            .results
            .iter()
            .filter(|it| it.error_code != ErrorCode::ResourceNotFound.number())
        {
            Error::check(result.error_code, || context.to_owned(), result.error_message.as_ref())?;
            credentials.extend(result.credential_infos.iter().filter_map(|it| {
                Some(CredentialInfo {
                    user: result.user.to_string(),
                    hash: Hash::from_code(it.mechanism)?,
                    iterations: it.iterations,
                })
            }));
        }
        Ok(credentials)
    }

    /// The broker's warning if a static user has this name. Stored credentials do not change that user's password.
    pub async fn static_user_warning(&self, user: &str) -> Result<Option<String>, Error> {
        let users = Some(vec![UserName { name: user.into(), ..Default::default() }]);
        let request = DescribeUserScramCredentialsRequest { users, ..Default::default() };
        let response = self.call_unchecked(&request).await?;
        let warning = response.results.iter().find_map(|it| it.unknown.get(Tag::StaticUser));
        Ok(warning.map(|it| String::from_utf8_lossy(it).into_owned()))
    }

    /// Creates or replaces a credential.
    pub async fn set_credential(&self, credential: &NewCredential<'_>) -> Result<(), Error> {
        let NewCredential { user, hash, password, iterations, salt } = *credential;
        let salt = salt
            .map_or_else(|| scram::nonce(&*self.cluster.world().rng).into_bytes(), <[u8]>::to_vec);
        let upsertion = ScramCredentialUpsertion {
            name: user.into(),
            mechanism: hash as i8,
            iterations: iterations.try_into().unwrap_or(i32::MAX),
            // The broker rejects a higher count, so it is not worth computing.
            salted_password: hash
                .salt_password(password, &salt, iterations.min(*scram::ITERATIONS.end()))
                .into(),
            salt: salt.into(),
            ..Default::default()
        };
        let request =
            AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() };
        self.call(&request, &format!("user {user:?}")).await.map(drop)
    }

    /// Deletes a credential. Returns whether it existed.
    pub async fn delete_credential(&self, user: &str, hash: Hash) -> Result<bool, Error> {
        let deletion = ScramCredentialDeletion {
            name: user.into(),
            mechanism: hash as i8,
            ..Default::default()
        };
        let request =
            AlterUserScramCredentialsRequest { deletions: vec![deletion], ..Default::default() };
        match self.call_non_idempotent(&request, &format!("user {user:?}")).await {
            Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => Ok(false),
            result => result.map(|_| true),
        }
    }
}
