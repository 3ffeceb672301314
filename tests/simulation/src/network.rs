//! The network between the processes of a simulation.
//!
//! A connection is reliable and ordered, as with TCP: a message that the network loses is sent again, so the bytes only
//! arrive later. When a connection is reset, its messages are lost, and the members send some of them twice. Every delay
//! is at least [`MIN_DELAY`]; during that time, the processes do not affect each other.

pub(crate) mod blockage;
mod pipe;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;

use crate::address::{Address, CLIENTS};
use crate::clock;
use crate::trace_writer::Tap;
use blockage::{Blockage, Link, Messages};
use pipe::Pipe;
pub(crate) use pipe::Stream;

/// The minimum time between sending and receiving a message.
pub(crate) const MIN_DELAY: Duration = Duration::from_millis(4);
/// The maximum time for most messages.
const USUAL_DELAY: Duration = Duration::from_millis(7);
/// One of so many messages is lost once, and needs another [`RESEND_DELAY`].
const LOSS_INTERVAL: u32 = 1_000;
const RESEND_DELAY: Duration = Duration::from_millis(200);
/// One of so many messages resets its connection, if those of a process are reset.
const RESET_INTERVAL: u32 = 20;

/// Accepts a connection.
pub(crate) type Accept = Arc<dyn Fn(Stream) + Send + Sync>;

/// The kind of a connection, which its first message sets for both directions.
type SharedLink = Arc<OnceLock<Option<Link>>>;

/// The network. A clone is another handle.
#[derive(Clone)]
pub(crate) struct Network(Arc<Mutex<NetworkState>>);

struct NetworkState {
    random: StdRng,
    /// By URL.
    ports: BTreeMap<String, (Address, Accept)>,
    /// Pairs of sender and receiver whose messages do not arrive. A pair can have several reasons.
    cuts: Vec<(Address, Address)>,
    blockages: BTreeMap<Address, Blockage>,
    /// The maximum additional delay of the messages from and to a process.
    delays: BTreeMap<Address, Duration>,
    /// The additional time of each message between members.
    distance: Duration,
    /// The bytes that a connection between members carries in a second, if they are limited.
    bandwidth: Option<u32>,
    /// Whether members cannot open connections.
    rejects_connections: bool,
    /// Processes whose connections are reset.
    resets: BTreeSet<Address>,
    /// Processes that send nothing, not even the end of their connections.
    unresponsive: BTreeSet<Address>,
    pipes: Vec<Weak<Pipe>>,
}

impl Network {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(NetworkState {
            random: StdRng::seed_from_u64(seed),
            ports: BTreeMap::new(),
            cuts: Vec::new(),
            blockages: BTreeMap::new(),
            delays: BTreeMap::new(),
            distance: Duration::ZERO,
            bandwidth: None,
            rejects_connections: false,
            resets: BTreeSet::new(),
            unresponsive: BTreeSet::new(),
            pipes: Vec::new(),
        })))
    }

    /// Accepts connections to `url`, instead of an earlier process with that URL.
    pub(crate) fn listen(&self, url: &str, address: Address, accept: Accept) {
        let port = (address, accept);
        let replaced = self.0.lock().ports.insert(url.to_owned(), port);
        drop(replaced);
    }

    /// Rejects connections to a process.
    pub(crate) fn close_ports(&self, address: Address) {
        let mut state = self.0.lock();
        let of_process = |_: &String, port: &mut (Address, Accept)| port.0 == address;
        let closed: Vec<_> = state.ports.extract_if(.., of_process).collect();
        // A port may have the last handle of a member, which closes its connections.
        drop(state);
        drop(closed);
    }

    /// Opens a connection. Waits while messages do not arrive; the caller has a timeout.
    pub(crate) async fn connect(&self, from: Address, url: &str) -> io::Result<Stream> {
        loop {
            let opened = self.try_connect(from, url);
            let distance = if from == CLIENTS {
                Duration::ZERO
            } else {
                self.0.lock().distance
            };
            sleep((MIN_DELAY + distance) * 2).await;
            if let Some(opened) = opened {
                return opened;
            }
            sleep(RESEND_DELAY).await;
        }
    }

    /// Opens a connection, or returns none if messages do not arrive. Does not keep the port, because that would keep a
    /// member that is killed meanwhile.
    fn try_connect(&self, from: Address, url: &str) -> Option<io::Result<Stream>> {
        if from != CLIENTS && self.0.lock().rejects_connections {
            return Some(Err(io::Error::other("no new connections")));
        }
        let port = self.0.lock().ports.get(url).cloned();
        let Some((to, accept)) = port else {
            return Some(Err(ErrorKind::ConnectionRefused.into()));
        };
        if self.is_cut(from, to) || self.is_cut(to, from) || self.is_unresponsive(from) {
            return None;
        }
        let (tap_there, tap_back) = Tap::open(from, to).unzip();
        let link = Arc::new(OnceLock::new());
        let there = self.new_pipe(from, to, link.clone(), tap_there);
        let back = self.new_pipe(to, from, link, tap_back);
        let (opened, accepted) = Stream::pair(there, back);
        accept(accepted);
        Some(Ok(opened))
    }

    fn new_pipe(
        &self,
        from: Address,
        to: Address,
        link: SharedLink,
        tap: Option<Tap>,
    ) -> Arc<Pipe> {
        let pipe = Arc::new(Pipe::new(self.clone(), from, to, link, tap));
        let mut state = self.0.lock();
        state.pipes.retain(|pipe| pipe.strong_count() > 0);
        state.pipes.push(Arc::downgrade(&pipe));
        pipe
    }

    /// Interrupts or restores the messages from one process to another.
    pub(crate) fn set_cut(&self, from: Address, to: Address, is_cut: bool) {
        let mut state = self.0.lock();
        if is_cut {
            state.cuts.push((from, to));
        } else if let Some(at) = state.cuts.iter().position(|cut| *cut == (from, to)) {
            state.cuts.remove(at);
        }
        drop(state);
        self.wake_readers();
    }

    /// Sets which messages between a member and the others do not arrive.
    pub(crate) fn set_blockage(&self, member: Address, blockage: Option<Blockage>) {
        let mut state = self.0.lock();
        match blockage {
            Some(blockage) => state.blockages.insert(member, blockage),
            None => state.blockages.remove(&member),
        };
        drop(state);
        self.wake_readers();
    }

    /// Returns the messages that do not arrive in one direction of a connection.
    fn blocked_messages(&self, from: Address, to: Address, link: Option<Link>) -> Option<Messages> {
        let state = self.0.lock();
        let blockages = state.blockages.iter();
        let affecting =
            blockages.filter(|(member, blockage)| blockage.affects(**member, from, to, link));
        affecting.map(|(_, blockage)| blockage.messages).max()
    }

    /// Sets the maximum additional delay of the messages from and to a process.
    pub(crate) fn set_delay(&self, address: Address, delay: Option<Duration>) {
        let delays = &mut self.0.lock().delays;
        match delay {
            Some(delay) => delays.insert(address, delay),
            None => delays.remove(&address),
        };
    }

    /// Sets the additional time of each message between members.
    pub(crate) fn set_distance(&self, distance: Duration) {
        self.0.lock().distance = distance;
    }

    /// Limits the bytes that each connection between members carries in a second.
    pub(crate) fn set_bandwidth(&self, bytes: u32) {
        self.0.lock().bandwidth = Some(bytes);
    }

    /// Lets every attempt of a member to open a connection fail from now on. Open connections continue to work.
    pub(crate) fn reject_new_connections(&self) {
        self.0.lock().rejects_connections = true;
    }

    fn bandwidth(&self, from: Address, to: Address) -> Option<u32> {
        self.0
            .lock()
            .bandwidth
            .filter(|_| from != CLIENTS && to != CLIENTS)
    }

    /// Sets whether the connections of a process are reset.
    pub(crate) fn set_resets(&self, address: Address, has_resets: bool) {
        let resets = &mut self.0.lock().resets;
        if has_resets {
            resets.insert(address)
        } else {
            resets.remove(&address)
        };
    }

    /// Lets all processes check again when their next messages arrive. Needed after a change of a clock.
    pub(crate) fn wake_readers(&self) {
        for pipe in self.pipes() {
            pipe.wake_reader();
        }
    }

    fn pipes(&self) -> Vec<Arc<Pipe>> {
        let state = self.0.lock();
        state.pipes.iter().filter_map(Weak::upgrade).collect()
    }

    /// Sets whether a process is unresponsive. Afterwards, its peers learn which connections it has lost meanwhile.
    pub(crate) fn set_unresponsive(&self, address: Address, is_unresponsive: bool) {
        let mut state = self.0.lock();
        if is_unresponsive {
            state.unresponsive.insert(address);
            return;
        }
        state.unresponsive.remove(&address);
        drop(state);
        for pipe in self.pipes() {
            pipe.report_loss(address);
        }
    }

    fn is_unresponsive(&self, address: Address) -> bool {
        self.0.lock().unresponsive.contains(&address)
    }

    fn is_cut(&self, from: Address, to: Address) -> bool {
        self.0.lock().cuts.contains(&(from, to))
    }

    /// Returns whether a message resets its connection.
    fn is_reset(&self, from: Address, to: Address) -> bool {
        let mut state = self.0.lock();
        let has_resets = state.resets.contains(&from) || state.resets.contains(&to);
        has_resets && state.random.random_ratio(1, RESET_INTERVAL)
    }

    /// Returns when a message arrives that is sent now, as a time of the simulation.
    fn arrival(&self, from: Address, to: Address) -> Duration {
        let mut state = self.0.lock();
        let delays = [from, to].map(|address| state.delays.get(&address).copied());
        let random = &mut state.random;
        let mut delay = random.random_range(MIN_DELAY..USUAL_DELAY);
        if random.random_ratio(1, LOSS_INTERVAL) {
            delay += RESEND_DELAY;
        }
        if let Some(longest) = delays.into_iter().flatten().max() {
            delay += random.random_range(Duration::ZERO..longest);
        }
        if from != CLIENTS && to != CLIENTS {
            delay += state.distance;
        }
        drop(state);
        clock::now() + delay
    }
}
