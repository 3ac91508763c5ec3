//! Stands in for a Connect worker with one sink. It does to the brokers what a worker would, as an ordinary client.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::rc::Rc;

use client::Admin;
use client::admin::protection::Actor;
use crds::Connect;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use operator::platform::Workers;
use serde_json::{Value, json};

use super::manifests::{FEED, SINK_GROUP};
use super::system::{append, commit};

pub(super) struct Worker {
    admin: Admin,
    port: u16,
    /// The revision of its settings, while it runs.
    revision: RefCell<Option<String>>,
    sink: RefCell<Option<Value>>,
    is_sink_stopped: Cell<bool>,
}

impl Worker {
    pub(super) fn new(admin: Admin, port: u16) -> Rc<Self> {
        Rc::new(Self {
            admin,
            port,
            revision: RefCell::default(),
            sink: RefCell::default(),
            is_sink_stopped: Cell::new(false),
        })
    }

    /// The offset that this worker's sink commits. Nobody else uses that value.
    pub(super) fn sink_offset(&self) -> i64 {
        self.port.into()
    }

    /// Returns the group of the sink, and whether it is stopped.
    pub(super) fn describe_sink(&self) -> String {
        let group = self.sink.borrow().as_ref().map(|it| it[SINK_GROUP].clone());
        format!("{group:?} {}", self.is_sink_stopped.get())
    }

    pub(super) async fn start(&self, connect: &Connect, revision: &str) {
        if self.revision.replace(Some(revision.to_owned())).is_none() {
            append(&self.admin, &connect.storage_topics().configs).await;
        }
    }

    pub(super) fn stop(&self) {
        self.revision.take();
        self.sink.take();
    }

    pub(super) fn state(&self) -> Workers {
        let Some(revision) = self.revision.borrow().clone() else { return Workers::default() };
        Workers {
            is_started: true,
            count: 1,
            ready: vec![("client".to_owned(), self.port)],
            settled_revision: Some(revision),
            ..Workers::default()
        }
    }

    pub(super) async fn serve(self: Rc<Self>, mut listener: Box<dyn world::Listener>) {
        while let Ok(incoming) = std::future::poll_fn(|cx| listener.poll_accept(cx)).await {
            let service = hyper::service::service_fn(|request| async {
                let (status, body) =
                    client::actor::within(Actor::Client, self.respond(request)).await;
                Ok::<_, Infallible>(
                    Response::builder().status(status).body(body.to_string()).unwrap(),
                )
            });
            let Ok(stream) = incoming.open() else { continue };
            // An operator that is interrupted drops its connection.
            let _ = http1::Builder::new()
                .auto_date_header(false)
                .header_read_timeout(None)
                .keep_alive(false)
                .serve_connection(TokioIo::new(stream), service)
                .await;
        }
    }

    async fn respond(&self, request: Request<Incoming>) -> (u16, Value) {
        let (head, body) = request.into_parts();
        let Ok(body) = body.collect().await else { return (400, json!({})) };
        let body: Value = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
        let sink = self.sink.borrow().clone();
        match (head.method.as_str(), head.uri.path().rsplit('/').next().unwrap(), sink) {
            ("GET", "connector-plugins", _) => return (200, json!([{ "class": "Sink" }])),
            ("GET", "connectors", _) | ("PUT", "validate", _) => {}
            ("POST", "connectors", _) => self.run_sink(body["config"].clone()).await,
            (_, _, None) => return (404, json!({})),
            ("GET", "config", Some(sink)) => return (200, sink),
            ("GET", "tasks", _) => return (200, json!([])),
            ("PUT", "config", _) => self.run_sink(body).await,
            ("GET", "status", _) if self.is_sink_stopped.get() => {
                return (200, json!({ "connector": { "state": "STOPPED" } }));
            }
            ("GET", "status", _) => {
                return (
                    200,
                    json!({ "connector": { "state": "RUNNING" }, "tasks": [{ "state": "RUNNING" }] }),
                );
            }
            ("PUT", action @ ("stop" | "resume"), _) => self.is_sink_stopped.set(action == "stop"),
            ("DELETE", "offsets", Some(sink)) => {
                drop(self.admin.delete_group(sink[SINK_GROUP].as_str().unwrap().trim()).await);
            }
            ("DELETE", "sink", _) => {
                self.sink.take();
                self.is_sink_stopped.set(false);
            }
            (method, path, _) => {
                panic!("the operator sent {method} {path}, which this test does not model")
            }
        }
        (200, json!({}))
    }

    async fn run_sink(&self, config: Value) {
        self.sink.replace(Some(config.clone()));
        commit(&self.admin, config[SINK_GROUP].as_str().unwrap().trim(), FEED, self.sink_offset())
            .await;
    }
}
