//! Where a request comes from: its host, its origin and its client's address.

use std::net::{IpAddr, SocketAddr};

use hyper::Method;
use hyper::header::{HOST, HeaderMap, HeaderValue, ORIGIN};
use hyper::http::uri::Authority;

use crate::Options;
use crate::problem::{Problem, Result};

/// The last address before the trusted proxies. Earlier ones are the client's own claim.
pub(crate) fn client_address(options: &Options, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
    let lines = headers.get_all("x-forwarded-for").iter().map(|it| it.to_str().unwrap_or_default());
    let mut hops = lines.flat_map(|it| it.split(',')).map(str::trim).rev();
    let mut client = peer.to_canonical();
    while options.trusted_proxies.iter().any(|it| it.contains(&client))
        && let Some(hop) = hops.next()
        && let Ok(address) = hop.parse::<SocketAddr>().map(|it| it.ip()).or_else(|_| hop.parse())
    {
        client = address.to_canonical();
    }
    client
}

/// The request's origin, if that site may use the HTTP API.
pub(crate) fn invited_origin(options: &Options, headers: &HeaderMap) -> Option<HeaderValue> {
    headers
        .get(ORIGIN)
        .filter(|origin| options.allowed_origins.iter().any(|it| it == *origin))
        .cloned()
}

/// Lets that site read a response, and send its own credentials.
pub(crate) fn share_with(origin: HeaderValue, headers: &mut HeaderMap) {
    headers.insert("access-control-allow-origin", origin);
    for (name, value) in [
        ("access-control-allow-headers", "authorization, content-type, last-event-id"),
        ("access-control-expose-headers", "retry-after"),
        ("access-control-max-age", "600"),
        ("vary", "origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

/// A foreign name may have been pointed at this address, and a foreign page may send requests here.
pub(crate) fn check(
    options: &Options,
    method: &Method,
    headers: &HeaderMap,
    is_invited: bool,
) -> Result<()> {
    let header = |name: &str| headers.get(name).map(|it| it.to_str().unwrap_or_default());
    let authority = header(HOST.as_str()).unwrap_or_default();
    let parsed = authority.parse::<Authority>().ok().filter(|it| !it.as_str().contains('@'));
    let host = parsed.as_ref().map_or("", Authority::host);
    let public = options.public_url.as_deref().and_then(|it| it.parse::<hyper::Uri>().ok());
    let mut names = options
        .allowed_hosts
        .iter()
        .map(String::as_str)
        .chain(public.iter().filter_map(hyper::Uri::host))
        .chain(["localhost"]);
    if host.trim_matches(['[', ']']).parse::<IpAddr>().is_err()
        && !names.any(|it| it.eq_ignore_ascii_case(host))
    {
        return Err(Problem::forbidden(
            "the console does not answer to this host name",
        ).hint("use its own address, or name this one in the Cluster's `console.url`, or in `klamm console --url`"));
    }
    if is_invited {
        return Ok(());
    }
    let is_own = |origin: &str| {
        options.public_parts().is_some_and(|(public, _)| public == origin)
            || origin.split_once("://").is_some_and(|(_, it)| it.eq_ignore_ascii_case(authority))
    };
    let is_link = method == Method::GET && header("sec-fetch-dest") == Some("document");
    let is_foreign =
        header("sec-fetch-site").is_some_and(|it| !matches!(it, "same-origin" | "none"));
    if header(ORIGIN.as_str()).is_some_and(|it| !is_own(it)) || (is_foreign && !is_link) {
        return Err(Problem::forbidden("the console does not answer requests from other sites"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_address_counts_only_from_a_trusted_proxy() {
        let options =
            Options { trusted_proxies: vec!["10.0.0.0/8".parse().unwrap()], ..Options::default() };
        let headers = HeaderMap::from_iter([(
            "x-forwarded-for".parse().unwrap(),
            "192.0.2.1, 192.0.2.2, 10.0.0.2".parse().unwrap(),
        )]);
        for (peer, client) in [("10.0.0.1", "192.0.2.2"), ("192.0.2.9", "192.0.2.9")] {
            assert_eq!(
                client_address(&options, peer.parse().unwrap(), &headers).to_string(),
                client
            );
        }
    }

    #[test]
    fn only_known_hosts_and_the_own_origin_are_served() {
        let options =
            Options { public_url: Some("https://klamm.example".to_owned()), ..Options::default() };
        for (method, lines, is_allowed) in [
            (Method::GET, "host=localhost:8080", true),
            (Method::GET, "host=[::1]:8080", true),
            (Method::POST, "host=127.0.0.1:8080 origin=http://127.0.0.1:8080", true),
            (Method::POST, "host=10.0.0.1 origin=https://klamm.example", true),
            (
                Method::GET,
                "host=Klamm.example sec-fetch-site=cross-site sec-fetch-dest=document",
                true,
            ),
            (Method::GET, "host=localhost.other.example", false),
            (Method::GET, "host=other.example@localhost", false),
            (Method::GET, "accept=*/*", false),
            (Method::POST, "host=localhost:8080 origin=http://localhost:3000", false),
            (Method::POST, "host=localhost origin=null", false),
            (Method::GET, "host=localhost sec-fetch-site=same-site sec-fetch-dest=image", false),
        ] {
            let pairs = lines.split(' ').map(|it| it.split_once('=').unwrap());
            let headers = pairs
                .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
                .collect();
            assert_eq!(check(&options, &method, &headers, false).is_ok(), is_allowed, "{lines}");
        }
    }
}
