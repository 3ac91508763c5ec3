//! The path under which a proxy publishes the console.

tokio::task_local! {
    /// The path of the console's public URL, such as `/klamm`, or an empty string.
    pub(crate) static BASE_PATH: String;
}

/// The path at which a browser finds one of the console's routes.
pub(crate) fn local(route: &str) -> String {
    BASE_PATH.with(|base| format!("{base}{route}"))
}

/// The reverse of [`local`]. A proxy may have removed the base path already.
pub(crate) fn route(path: &str) -> &str {
    match BASE_PATH.with(|base| path.strip_prefix(base)) {
        Some("") => "/",
        Some(rest) if rest.starts_with('/') => rest,
        _ => path,
    }
}
