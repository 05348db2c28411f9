//! A minimal HTTP server that runs as one agent.
//!
//! Its sockets are non-blocking, so a stalled client delays neither other clients nor the shutdown
//! of the process. It starts no threads, and its memory is bounded.

use std::{
    collections::VecDeque,
    io::{self, ErrorKind, Read as _, Write as _},
    net::{TcpListener, TcpStream},
};

use httparse::{EMPTY_HEADER, Request, Status};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
};

/// The maximum number of open connections. A further connection evicts the oldest.
const CONNECTIONS_MAX: usize = 16;
/// The timeout for a request and its response. It equals Prometheus' default scrape timeout.
const TIMEOUT_NS: i64 = 10_000_000_000;
/// The maximum length of a request, in bytes.
const REQUEST_MAX: usize = 8_192;
const HEADERS_MAX: usize = 100;

pub(super) const OK: &str = "200 OK";
pub(super) const NOT_FOUND: &str = "404 Not Found";
pub(super) const UNAVAILABLE: &str = "503 Service Unavailable";
const BAD_REQUEST: &str = "400 Bad Request";
const NOT_ALLOWED: &str = "405 Method Not Allowed";
const TOO_LARGE: &str = "431 Request Header Fields Too Large";

/// The status line and the plain text of a response.
pub(super) type Response = (&'static str, String);
/// The function that answers a `GET` of a path. A query is ignored.
pub(super) type Handler = Box<dyn Fn(&str, Now) -> Response + Send>;

pub(super) struct Server {
    listener: TcpListener,
    handler: Handler,
    connections: VecDeque<Connection>,
}

impl Server {
    pub(super) const NAME: &str = "metrics";

    pub(super) fn bind(endpoint: &str, handler: Handler) -> io::Result<Self> {
        let listener = TcpListener::bind(endpoint)?;
        listener.set_nonblocking(true)?;
        Ok(Self {
            listener,
            handler,
            connections: VecDeque::new(),
        })
    }
}

impl Agent for Server {
    fn name(&self) -> &str {
        Self::NAME
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now = cycle.now;
        let accepted = self.listener.incoming().map_while(Result::ok);
        for socket in accepted.take(CONNECTIONS_MAX) {
            if self.connections.len() == CONNECTIONS_MAX {
                self.connections.pop_front();
            }
            self.connections.extend(Connection::new(socket, now));
        }
        self.connections.retain_mut(|connection| {
            let waits = connection
                .advance(&self.handler, now)
                .is_err_and(|it| it.kind() == ErrorKind::WouldBlock);
            waits && now.mono_ns < connection.deadline_ns
        });
        // Report no work, so that the thread sleeps after every duty cycle whatever the load.
        Ok(WorkStatus::Worked(0))
    }
}

/// A connection that serves a single request.
struct Connection {
    socket: TcpStream,
    deadline_ns: i64,
    request: Vec<u8>,
    /// The response. It is empty until the whole request has arrived.
    response: String,
    sent: usize,
}

impl Connection {
    fn new(socket: TcpStream, now: Now) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self {
            socket,
            deadline_ns: now.mono_ns + TIMEOUT_NS,
            request: Vec::new(),
            response: String::new(),
            sent: 0,
        })
    }

    /// Reads the request and writes the response, until done or until the socket would block.
    fn advance(&mut self, handler: &Handler, now: Now) -> io::Result<()> {
        while self.response.is_empty() {
            let mut bytes = [0; REQUEST_MAX];
            let count = self.socket.read(&mut bytes[self.request.len()..])?;
            if count == 0 {
                return Ok(());
            }
            self.request
                .extend_from_slice(&bytes[self.request.len()..][..count]);
            self.response = respond(&self.request, handler, now).unwrap_or_default();
        }
        while self.sent < self.response.len() {
            self.sent += self.socket.write(&self.response.as_bytes()[self.sent..])?;
        }
        Ok(())
    }
}

/// Returns the response to a request, or `None` if the request is not complete yet.
fn respond(bytes: &[u8], handler: &Handler, now: Now) -> Option<String> {
    let mut headers = [EMPTY_HEADER; HEADERS_MAX];
    let mut request = Request::new(&mut headers);
    let (status, body) = match request.parse(bytes) {
        Ok(Status::Partial) if bytes.len() < REQUEST_MAX => return None,
        Ok(Status::Partial) => (TOO_LARGE, format!("expected at most {REQUEST_MAX} bytes\n")),
        Err(error) => (
            BAD_REQUEST,
            format!("{error}; expected an HTTP/1 request\n"),
        ),
        Ok(Status::Complete(_)) if matches!(request.method, Some("GET" | "HEAD")) => {
            let target = request.path.unwrap_or_default();
            let (path, _) = target.split_once('?').unwrap_or((target, ""));
            handler(path, now)
        }
        Ok(Status::Complete(_)) => (NOT_ALLOWED, "expected GET or HEAD\n".to_owned()),
    };
    let length = body.len();
    let is_head = request.method == Some("HEAD");
    Some(format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n\
         Content-Length: {length}\r\nAllow: GET, HEAD\r\nConnection: close\r\n\r\n{}",
        if is_head { "" } else { &body }
    ))
}
