//! The kinds of the schema registry's errors, for the registry and for its clients.

/// Declares each kind with its code, for both directions.
macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $code:literal,)*) => {
        /// The `error_code` of a response of a schema registry's REST API.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum RegistryErrorKind {
            $($(#[$doc])* $name,)*
            /// A code that only other registries, or later versions, send.
            Other(i64),
        }

        impl RegistryErrorKind {
            /// Returns the kind of an `error_code`.
            pub fn from_code(code: i64) -> Self {
                match code {
                    $($code => Self::$name,)*
                    other => Self::Other(other),
                }
            }

            /// Returns the `error_code`.
            pub fn code(self) -> i64 {
                match self {
                    $(Self::$name => $code,)*
                    Self::Other(code) => code,
                }
            }
        }
    };
}

kinds! {
    /// The request is malformed.
    BadRequest = 400,
    /// The credentials are missing or wrong.
    Unauthorized = 401,
    /// The user lacks a right.
    Forbidden = 40301,
    /// The registry has no such route.
    NoSuchRoute = 404,
    /// The subject does not exist.
    SubjectNotFound = 40401,
    /// The subject has no such version.
    VersionNotFound = 40402,
    /// No schema has this id or text.
    SchemaNotFound = 40403,
    /// The subject is already soft-deleted.
    SubjectSoftDeleted = 40404,
    /// The subject must be soft-deleted first.
    SubjectNotSoftDeleted = 40405,
    /// The version is already soft-deleted.
    VersionSoftDeleted = 40406,
    /// The version must be soft-deleted first.
    VersionNotSoftDeleted = 40407,
    /// The subject has no settings of its own.
    ConfigNotSet = 40408,
    /// The subject has no mode of its own.
    ModeNotSet = 40409,
    /// The route does not take this method.
    MethodNotAllowed = 405,
    /// The schema is incompatible with an earlier version.
    Incompatible = 409,
    /// The request is too large.
    TooLarge = 413,
    /// The body is not JSON.
    UnsupportedMediaType = 415,
    /// The schema cannot be parsed or used.
    InvalidSchema = 42201,
    /// The version is not a valid number.
    InvalidVersion = 42202,
    /// The compatibility level is unknown.
    InvalidCompatibility = 42203,
    /// The mode is unknown.
    InvalidMode = 42204,
    /// The mode, an owner, a limit or a feature level forbids the request.
    NotPermitted = 42205,
    /// Another schema refers to this one.
    Referenced = 42206,
    /// The name is not valid for a subject.
    InvalidSubject = 42208,
    /// The context still has subjects.
    ContextNotEmpty = 42211,
    /// The registry's log cannot be read or written now.
    Unavailable = 50001,
    /// The cluster has no registry.
    Disabled = 501,
    /// Too many requests are in progress.
    Overloaded = 503,
}

impl RegistryErrorKind {
    /// Returns the HTTP status, which is the first three digits of the code, or 0 if the code is none.
    pub fn status(self) -> u16 {
        let code = self.code();
        u16::try_from(if code < 1000 { code } else { code / 100 }).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::RegistryErrorKind;

    #[test]
    fn every_code_survives_and_starts_with_its_status() {
        for (code, status) in [(409, 409), (40401, 404), (40499, 404), (50001, 500), (-1, 0)] {
            let kind = RegistryErrorKind::from_code(code);
            assert_eq!((kind.code(), kind.status()), (code, status));
        }
    }
}
