//! An HTTP server on loopback that stands for all services of a cloud, and the binary that uses it.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) method: String,
    /// The path and the query.
    pub(crate) target: String,
    pub(crate) headers: BTreeMap<String, String>,
}

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) body: Vec<u8>,
}

impl Response {
    pub(crate) fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        let body = body.into();
        Self { status, body }
    }
}

pub(crate) struct Service {
    pub(crate) url: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Service {
    /// Starts a server. `respond` gets each request and its body.
    pub(crate) fn start(
        mut respond: impl FnMut(&Request, Vec<u8>) -> Response + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = requests.clone();
        thread::spawn(move || {
            for socket in listener.incoming() {
                let socket = socket.unwrap();
                let Some((request, body)) = receive(&socket) else {
                    continue;
                };
                log.lock().unwrap().push(request.clone());
                send(&socket, &request, &respond(&request, body));
            }
        });
        Self { url, requests }
    }

    pub(crate) fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }

    /// Returns a command for the binary. This server is the metadata service of its node and
    /// its proxy for all other hosts, so that no request can leave the test.
    pub(crate) fn command(&self) -> Command {
        let node = format!("{}/node", self.url);
        let mut command = Command::new(env!("CARGO_BIN_EXE_metastore-archive"));
        command
            .env_clear()
            .env("AWS_METADATA_ENDPOINT", &node)
            .env("AZURE_MSI_ENDPOINT", &node)
            .env("IDENTITY_ENDPOINT", &node)
            .env("ALL_PROXY", &self.url)
            .env("NO_PROXY", "127.0.0.1");
        command
    }

    /// Runs a command with this server as the endpoint. Returns its report, or its error.
    pub(crate) fn run(&self, command: &mut Command) -> Result<String, String> {
        let report = tempfile::NamedTempFile::new().unwrap();
        command.args(["--endpoint", &self.url]);
        command.arg("--report").arg(report.path());
        let output = command.output().unwrap();
        let report = std::fs::read_to_string(report.path()).unwrap();
        if output.status.success() {
            Ok(report)
        } else {
            Err(report)
        }
    }
}

/// Returns `None` if the client closes the connection before the end of its request.
fn receive(socket: &TcpStream) -> Option<(Request, Vec<u8>)> {
    let mut reader = BufReader::new(socket);
    let mut lines = reader.by_ref().lines().map_while(Result::ok);
    let first = lines.next()?;
    let mut words = first.split(' ').map(str::to_owned);
    let header = |line: String| {
        let (name, value) = line.split_once(": ")?;
        Some((name.to_ascii_lowercase(), value.to_owned()))
    };
    let request = Request {
        method: words.next()?,
        target: words.next()?,
        headers: lines.map_while(header).collect(),
    };

    let length = request.headers.get("content-length");
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body).ok()?;
    Some((request, body))
}

fn send(mut socket: &TcpStream, request: &Request, response: &Response) {
    let head = format!(
        "HTTP/1.1 {} Status\r\nETag: \"1\"\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        response.status,
        response.body.len()
    );
    socket.write_all(head.as_bytes()).unwrap();
    if request.method != "HEAD" {
        socket.write_all(&response.body).unwrap();
    }
}
