//! The page `/metrics` of a broker, and what time it is there: an answer says when it was given.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use client::cluster::split_address;
use futures_util::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use world::World;

use super::{BrokerFacts, Facts};

/// The setting that says where a broker serves it.
pub(super) const LISTENER: &str = "klamm.http.listener";
/// The longest page that is read; one of ten thousand partitions is far smaller.
const PAGE_BYTES_MAX: u64 = 64 << 20;
/// How long a page may take.
const PATIENCE: Duration = Duration::from_secs(10);
/// Answers tell the time in whole seconds: in the middle they are half a second late.
const HALF_A_SECOND_MS: i64 = 500;

/// What was answered.
#[derive(Debug, PartialEq)]
pub(crate) struct Page {
    pub(crate) text: String,
    /// How far the clock there is ahead of ours, if the answer says when it was given.
    pub(crate) clock_ahead_ms: Option<i64>,
}

impl Page {
    /// Notes what only its page tells of a broker.
    pub(crate) fn tell(&self, broker: &mut BrokerFacts) {
        broker.clock_ahead_ms = self.clock_ahead_ms;
        broker.old_clients = self.text.lines().filter_map(old_client).collect();
    }
}

fn old_client(line: &str) -> Option<(String, String)> {
    let labels = line.strip_prefix("klamm_old_client_connections{client_id=")?;
    let (id, rest) = labels.rsplit_once(",request=\"")?;
    // Labels are quoted as JSON's texts are, but may have a tab or worse in them.
    let id = serde_json::from_str(&id.replace(char::is_control, " ")).ok()?;
    Some((id, rest.split_once('"')?.0.to_owned()))
}

/// Asks whoever listens on `host:port` for its metrics.
///
/// # Errors
/// What went wrong, for people.
pub(crate) async fn metrics(world: &World, host: &str, port: u16) -> Result<Page, String> {
    let before_ms = world.clock.wall_ms();
    let answer = tokio::select! {
        biased;
        answer = ask(world, host, port) => answer.map_err(|error| error.to_string())?,
        () = world.clock.sleep(PATIENCE) => {
            return Err(format!("no answer within {} s", PATIENCE.as_secs()));
        }
    };
    let asked_ms = i64::midpoint(before_ms, world.clock.wall_ms());
    read(&String::from_utf8_lossy(&answer), asked_ms)
}

async fn ask(world: &World, host: &str, port: u16) -> std::io::Result<Vec<u8>> {
    let mut stream = world.net.connect(host, port).await?;
    // Of version 1.0, so that the answer comes in one piece and ends with the connection.
    let question = format!("GET /metrics HTTP/1.0\r\nHost: {host}:{port}\r\n\r\n");
    stream.write_all(question.as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    stream.take(PAGE_BYTES_MAX).read_to_end(&mut answer).await?;
    Ok(answer)
}

fn read(answer: &str, asked_ms: i64) -> Result<Page, String> {
    let (head, text) = answer.split_once("\r\n\r\n").ok_or("this is no answer of HTTP")?;
    let (status, headers) = head.split_once("\r\n").unwrap_or((head, ""));
    if status.split(' ').nth(1) != Some("200") {
        return Err(format!("it says {status:?}"));
    }
    let date = headers.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("date").then(|| value.trim())
    });
    let date = date.and_then(|date| jiff::fmt::rfc2822::parse(date).ok());
    let clock_ahead_ms =
        date.map(|date| date.timestamp().as_millisecond() + HALF_A_SECOND_MS - asked_ms);
    Ok(Page { text: text.to_owned(), clock_ahead_ms })
}

/// The pages of the brokers that serve them where this machine can ask, by broker. Notes what they tell.
pub(crate) async fn pages(world: &World, facts: &mut Facts) -> BTreeMap<i32, String> {
    let ways = facts.brokers.iter().filter_map(|(id, broker)| {
        let (host, port) = way(&broker.address, broker.settings.get(LISTENER)?)?;
        Some((*id, host, port))
    });
    let ask = |(id, host, port): (i32, String, u16)| async move {
        (id, metrics(world, &host, port).await)
    };
    // All at once: where a firewall swallows the question, each takes as long as it may.
    let answers = join_all(ways.map(ask)).await;
    let mut pages = BTreeMap::new();
    for (id, answer) in answers {
        match answer {
            Ok(page) => {
                if let Some(broker) = facts.brokers.get_mut(&id) {
                    page.tell(broker);
                }
                pages.insert(id, page.text);
            }
            Err(why) => facts.lack(&format!("the metrics of broker {id}"), &why),
        }
    }
    pages
}

/// How a broker at `address` that serves metrics on `listener` is reached, if others than itself may ask.
fn way(address: &str, listener: &str) -> Option<(String, u16)> {
    let is_loopback = |host: &str| {
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    };
    let (host, _) = split_address(address).ok()?;
    let (bound, port) = split_address(listener).ok()?;
    (!is_loopback(bound) || is_loopback(host)).then(|| (host.to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_a_page_and_a_time() {
        let answer = "HTTP/1.0 200 OK\r\ncontent-type: text/plain\r\n\
                      Date: Thu, 01 Jan 1970 00:01:40 GMT\r\n\r\nklamm_topics 1\n\r\n\r\n";
        let page = read(answer, 90_000).unwrap();
        assert_eq!(page.text, "klamm_topics 1\n\r\n\r\n");
        assert_eq!(page.clock_ahead_ms, Some(10_500));
        assert_eq!(read("HTTP/1.1 200 OK\r\n\r\nx", 0).unwrap().clock_ahead_ms, None);
        assert_eq!(read("HTTP/1.1 404 No\r\n\r\n", 0), Err("it says \"HTTP/1.1 404 No\"".into()));
        assert!(read("SSH-2.0", 0).is_err());
    }

    #[test]
    fn an_old_client_may_have_any_id() {
        let line =
            r#"klamm_old_client_connections{client_id="a\",request=\"",request="Fetch v4"} 2"#;
        assert_eq!(old_client(line), Some(("a\",request=\"".into(), "Fetch v4".into())));
        assert_eq!(old_client("# TYPE klamm_old_client_connections gauge"), None);
    }

    #[test]
    fn who_serves_itself_alone_is_asked_only_from_the_same_machine() {
        let way =
            |address, listener| way(address, listener).map(|(host, port)| format!("{host}:{port}"));
        assert_eq!(way("10.0.0.7:9092", "0.0.0.0:9644").as_deref(), Some("10.0.0.7:9644"));
        assert_eq!(way("127.0.0.1:9094", "127.0.0.1:9646").as_deref(), Some("127.0.0.1:9646"));
        assert_eq!(way("[fd00::7]:9092", "[::1]:9644"), None);
        assert_eq!(way("10.0.0.7:9092", "127.0.0.1:9644"), None);
        assert_eq!(way("10.0.0.7:9092", ""), None, "nobody serves them");
    }
}
