//! Stands before an HTTP server and does what networks and overloaded stores do.
//!
//! Each connection carries one request. That is all the HTTP it knows: where a request ends, and that an answer ends
//! with its connection.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail};

/// The longest head of a request, and the longest body.
const HEAD_MAX: usize = 64 << 10;
const BODY_MAX: usize = 64 << 20;
/// Answers that are remembered, to be given again when they are old.
const LISTS_MAX: usize = 1000;
/// The continuation token of an empty page.
const TOKEN: &str = "after-an-empty-page";

/// What goes wrong with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Nobody hears of it; the answer is this status: 500, 501, 503.
    Status(u16),
    /// Nobody hears of it; the answer is that the clocks are too far apart.
    Skewed,
    /// It comes later.
    Slow(Duration),
    /// Half of the answer comes back.
    Cut,
    /// It is done, and no answer comes back.
    Lost,
    /// A list is what the same request gave the last time.
    Stale,
    /// A list page has no keys, and a continuation token that leads to the real page.
    EmptyPage,
    /// A list includes its `start-after` key, as on SeaweedFS with versioning.
    RepeatsMarker,
    /// `If-Match` fails if the ETag is in quotes, as on Ceph.
    RejectsQuotedTag,
}

/// Says what becomes of a request, by its first line.
type Choose = dyn FnMut(&str) -> Option<Fault> + Send;

/// The way to a server. It ends when this is dropped; requests that are under way go on.
pub struct Proxy {
    address: SocketAddr,
    /// What it listens by.
    socket: TcpStream,
    shared: Arc<Shared>,
}

struct Shared {
    target: SocketAddr,
    choose: Mutex<Box<Choose>>,
    /// What lists were answered, by the first line of the request.
    lists: Mutex<BTreeMap<String, Vec<u8>>>,
    /// The pages that follow empty ones.
    postponed: Mutex<Vec<Vec<u8>>>,
    is_over: AtomicBool,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Proxy {
    /// Listens at an address of this machine, and passes everything on to `target`.
    ///
    /// # Errors
    /// When it cannot listen there.
    pub fn start(own: IpAddr, target: SocketAddr) -> Result<Self> {
        Self::start_on(TcpListener::bind((own, 0))?, target)
    }

    /// The same where somebody listens already, be it in another network.
    ///
    /// # Errors
    /// When that cannot be used.
    pub fn start_on(listener: TcpListener, target: SocketAddr) -> Result<Self> {
        let address = listener.local_addr()?;
        let socket = TcpStream::from(OwnedFd::from(listener.try_clone()?));
        let choose: Box<Choose> = Box::new(|_| None);
        let (choose, lists) = (Mutex::new(choose), Mutex::default());
        let shared = Arc::new(Shared {
            target,
            choose,
            lists,
            postponed: Mutex::default(),
            is_over: AtomicBool::new(false),
        });
        let passing = Arc::clone(&shared);
        thread::spawn(move || {
            for client in listener.incoming() {
                if passing.is_over.load(Ordering::Relaxed) {
                    return;
                }
                let Ok(client) = client else { continue };
                let shared = Arc::clone(&passing);
                // A client that went away, or a server that is not there: both see a closed connection.
                thread::spawn(move || shared.pass(client).is_ok());
            }
        });
        Ok(Self { address, socket, shared })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The same for clients.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// From now on, `choose` says what becomes of each request, by its first line: `PUT /bucket/key HTTP/1.1`.
    pub fn inject(&self, choose: impl FnMut(&str) -> Option<Fault> + Send + 'static) {
        *locked(&self.shared.choose) = Box::new(choose);
    }

    /// From now on, all goes through.
    pub fn heal(&self) {
        self.inject(|_| None);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
        // Nobody can connect from now on, and it wakes. It may be gone already.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}

impl Shared {
    fn pass(&self, mut client: TcpStream) -> Result<()> {
        let (line, request) = read_request(&mut client)?;
        let fault = {
            let choose = &mut *locked(&self.choose);
            choose(&line)
        };
        if let Some(Fault::Slow(time)) = fault {
            thread::sleep(time);
        }
        let answer = match fault {
            Some(Fault::Status(501)) => refusal(501, "NotImplemented"),
            Some(Fault::Status(503)) => refusal(503, "SlowDown"),
            Some(Fault::Status(status)) => refusal(status, "InternalError"),
            Some(Fault::Skewed) => refusal(403, "RequestTimeTooSkewed"),
            Some(Fault::EmptyPage) => {
                locked(&self.postponed).push(self.ask(&line, &request)?);
                let token = format!("<NextContinuationToken>{TOKEN}</NextContinuationToken>");
                xml(
                    200,
                    &format!(
                        "<ListBucketResult><IsTruncated>true</IsTruncated>{token}</ListBucketResult>"
                    ),
                )
            }
            _ if line.contains(TOKEN) => {
                locked(&self.postponed).pop().context("no page was postponed")?
            }
            Some(Fault::RepeatsMarker) => {
                let answer = String::from_utf8(self.ask(&line, &request)?)?;
                let (_, body) = answer.split_once("\r\n\r\n").context("an answer has a body")?;
                xml(
                    200,
                    &body
                        .replace("<StartAfter>", "<Contents><Key>")
                        .replace("</StartAfter>", "</Key></Contents>"),
                )
            }
            Some(Fault::RejectsQuotedTag)
                if String::from_utf8_lossy(&request).contains("if-match: \"") =>
            {
                refusal(412, "PreconditionFailed")
            }
            Some(Fault::Stale) => {
                let remembered = locked(&self.lists).get(&line).cloned();
                remembered.map_or_else(|| self.ask(&line, &request), Ok)?
            }
            _ => self.ask(&line, &request)?,
        };
        match fault {
            Some(Fault::Lost) => {}
            Some(Fault::Cut) => client.write_all(&answer[..answer.len() / 2])?,
            _ => client.write_all(&answer)?,
        }
        client.shutdown(Shutdown::Both)?;
        Ok(())
    }

    fn ask(&self, line: &str, request: &[u8]) -> Result<Vec<u8>> {
        let mut server = TcpStream::connect(self.target)?;
        server.write_all(request)?;
        let mut answer = Vec::new();
        server.read_to_end(&mut answer)?;
        if line.contains("list-type=2") {
            let mut lists = locked(&self.lists);
            if lists.len() < LISTS_MAX || lists.contains_key(line) {
                lists.insert(line.to_owned(), answer.clone());
            }
        }
        Ok(answer)
    }
}

/// The first line of a request, and all of it, which asks for the connection to be closed.
fn read_request(client: &mut TcpStream) -> Result<(String, Vec<u8>)> {
    let (mut request, mut buffer) = (Vec::new(), vec![0; 64 << 10]);
    let end = loop {
        let read = client.read(&mut buffer)?;
        request.extend_from_slice(&buffer[..read]);
        if let Some(end) = request.windows(4).position(|four| four == b"\r\n\r\n") {
            break end + 4;
        }
        if read == 0 || request.len() > HEAD_MAX {
            bail!("this is no request");
        }
    };
    let head = std::str::from_utf8(&request[..end])?;
    let line = head.lines().next().context("a request has a first line")?.to_owned();
    let header = |wanted: &str| {
        let headers = head.lines().filter_map(|line| line.split_once(':'));
        let mut found = headers.filter(|(name, _)| name.eq_ignore_ascii_case(wanted));
        found.next().map(|(_, value)| value.trim().to_owned())
    };
    let len = header("content-length").map_or(Ok(0), |len| len.parse::<usize>())?;
    if header("transfer-encoding").is_some() || len > BODY_MAX {
        bail!("nobody sends such bodies here");
    }
    if header("expect").is_some() {
        client.write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
    }
    let rest = (end + len).saturating_sub(request.len()) as u64;
    client.take(rest).read_to_end(&mut request)?;
    request.splice(line.len() + 2..line.len() + 2, *b"Connection: close\r\n");
    Ok((line, request))
}

fn refusal(status: u16, code: &str) -> Vec<u8> {
    let body = format!("<Error><Code>{code}</Code><Message>on purpose</Message></Error>");
    xml(status, &body)
}

fn xml(status: u16, body: &str) -> Vec<u8> {
    let head = format!("HTTP/1.1 {status} Injected\r\nContent-Type: application/xml\r\n");
    let len = body.len();
    format!("{head}Content-Length: {len}\r\nConnection: close\r\n\r\n{body}").into_bytes()
}
