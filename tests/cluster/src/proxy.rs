//! A proxy for a member that can be slow or interrupt connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use metastore_harness::{Member, Port};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// After a pause of this length, the traffic counter of a connection restarts.
const LULL: Duration = Duration::from_millis(50);

/// The state of the open connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    /// No more bytes are forwarded, and the connections remain open.
    Silent,
}

/// Forwards what others send to a member's peer URL or client URL.
pub struct Proxy {
    forwarded: Arc<AtomicU64>,
    /// A new value closes the connections of the previous one.
    generation: watch::Sender<(u64, State)>,
    pace: watch::Sender<Duration>,
    is_holding: watch::Sender<bool>,
    accepting: JoinHandle<()>,
    /// The port that was reserved for the member or for the proxy.
    _port: Port,
}

/// Listens at the peer URL of a member that is started later. Returns the port where the member itself will listen.
pub(crate) async fn listen_before(member: &mut Member) -> Result<(TcpListener, Port)> {
    let port = Port::reserve()?;
    let listen = format!("--listen-peer-urls=http://127.0.0.1:{}", port.number());
    member.add_flag(listen);
    let url = member.peer_url();
    let listener = TcpListener::bind(("127.0.0.1", port_of(url)?)).await;
    Ok((
        listener.with_context(|| format!("listening at {url}"))?,
        port,
    ))
}

fn port_of(url: &str) -> Result<u16> {
    Ok(url.rsplit(':').next().context("a port")?.parse()?)
}

impl Proxy {
    /// Creates a proxy for a member that is started later. Each connection pauses for `pace` after 64 KiB in either
    /// direction. Connections with little traffic, such as heartbeats, are not delayed.
    pub async fn before(member: &mut Member, pace: Duration) -> Result<Self> {
        let (listener, port) = listen_before(member).await?;
        Ok(Self::start(listener, port.number(), port, pace))
    }

    /// Creates a proxy for clients, with the pauses of [`Self::before`]. Returns it with its URL.
    pub async fn for_clients(member: &Member, pace: Duration) -> Result<(Self, String)> {
        let (port, member_port) = (Port::reserve()?, port_of(member.client_url())?);
        let listener = TcpListener::bind(("127.0.0.1", port.number())).await?;
        let url = port.url();
        Ok((Self::start(listener, member_port, port, pace), url))
    }

    fn start(listener: TcpListener, member_port: u16, port: Port, pace: Duration) -> Self {
        let forwarded = Arc::new(AtomicU64::new(0));
        let (generation, generation_receiver) = watch::channel((0, State::Open));
        let (pace, pace_receiver) = watch::channel(pace);
        let (is_holding, mut holding_receiver) = watch::channel(false);
        let count = forwarded.clone();
        let accepting = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // This fails only if the proxy was dropped.
                let _ = holding_receiver.wait_for(|is_holding| !is_holding).await;
                let (count, generation_receiver) = (count.clone(), generation_receiver.clone());
                let pace = pace_receiver.clone();
                tokio::spawn(async move {
                    let member_port = SocketAddr::from(([127, 0, 0, 1], member_port));
                    if let Ok(server) = TcpStream::connect(member_port).await {
                        forward(stream, server, (&count, pace), generation_receiver).await;
                    }
                });
            }
        });
        Self {
            forwarded,
            generation,
            pace,
            is_holding,
            accepting,
            _port: port,
        }
    }

    /// Returns the number of bytes that were forwarded to the member.
    pub fn forwarded(&self) -> u64 {
        self.forwarded.load(Ordering::SeqCst)
    }

    /// Changes the pauses of connections, including current ones.
    pub fn set_pace(&self, pace: Duration) {
        self.pace.send_replace(pace);
    }

    /// Lets new connections wait until [`Self::release`], like a member that is starting.
    pub fn hold(&self) {
        self.is_holding.send_replace(true);
    }

    pub fn release(&self) {
        self.is_holding.send_replace(false);
    }

    /// Closes every open connection; new ones are forwarded.
    pub fn cut(&self) {
        self.generation
            .send_modify(|(number, state)| (*number, *state) = (*number + 1, State::Open));
    }

    /// Stops forwarding data on open connections without closing them. New connections are forwarded.
    pub fn silence(&self) {
        self.generation
            .send_modify(|(number, state)| (*number, *state) = (*number + 1, State::Silent));
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn forward(
    mut client: TcpStream,
    mut server: TcpStream,
    (count, mut pace): (&AtomicU64, watch::Receiver<Duration>),
    mut generation: watch::Receiver<(u64, State)>,
) {
    // These calls can only fail on a closed connection.
    let _ = client.set_nodelay(true).and(server.set_nodelay(true));
    generation.mark_unchanged();
    let (mut to_member, mut to_client) = (vec![0; 64 << 10], vec![0; 64 << 10]);
    let (mut bytes_since_pause, mut last_read) = (0, Instant::now());
    loop {
        let (read, is_to_member) = tokio::select! {
            changed = generation.changed() => {
                let is_silent = changed.is_ok() && generation.borrow().1 == State::Silent;
                if is_silent {
                    // The connections remain open until the proxy is cut or dropped.
                    while generation.changed().await.is_ok() && generation.borrow().1 == State::Silent {}
                }
                return;
            }
            read = client.read(&mut to_member) => (read, true),
            read = server.read(&mut to_client) => (read, false),
        };
        let Ok(bytes @ 1..) = read else { return };
        if is_to_member {
            count.fetch_add(bytes as u64, Ordering::SeqCst);
        }
        if last_read.elapsed() > LULL {
            bytes_since_pause = 0;
        }
        last_read = Instant::now();
        bytes_since_pause += bytes;
        if bytes_since_pause >= to_member.len() {
            bytes_since_pause = 0;
            let pause = *pace.borrow_and_update();
            // A new pace ends the pause.
            let _ = tokio::time::timeout(pause, pace.changed()).await;
        }
        let written = if is_to_member {
            server.write_all(&to_member[..bytes]).await
        } else {
            client.write_all(&to_client[..bytes]).await
        };
        if written.is_err() {
            return;
        }
    }
}
