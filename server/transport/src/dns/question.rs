//! Encodes one DNS query and decodes its response, for the resolver in `dns.rs`. The module does no
//! I/O.

use std::io;
use std::marker::PhantomData;

use simple_dns::rdata::{OPT, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, RCODE, TYPE, header_buffer};

/// The datagram size that most networks support (<https://www.dnsflagday.net/2020>); Go uses it,
/// too.
pub(super) const DATAGRAM_BYTES: u16 = 1232;
const HEADER_BYTES: usize = 12;

/// The type of the requested records.
pub(super) trait RecordType: Sized {
    const TYPE: TYPE;

    fn read(data: &RData<'_>) -> Option<Self>;
}

/// An encoded query for the records of type `R` that a name has.
pub(super) struct Question<R> {
    id: u16,
    name: String,
    bytes: Vec<u8>,
    asks_for: PhantomData<R>,
}

/// The response of a name server.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply<R> {
    /// The records that were found. The list is empty if the name does not exist, or has no such
    /// records.
    Records(Vec<R>),
    /// The server rejects the query; another one may answer it.
    Refused(&'static str),
    /// The response does not fit in a datagram.
    Truncated,
}

impl<R: RecordType> Question<R> {
    /// Creates the query for the records of `name`, which is fully qualified.
    pub(super) fn new(name: &str) -> io::Result<Self> {
        let qname = Name::new(name).map_err(io::Error::other)?;
        let id = rand::random();

        let mut packet = Packet::new_query(id);
        packet.set_flags(PacketFlag::RECURSION_DESIRED);
        packet.questions.push(simple_dns::Question::new(
            qname,
            R::TYPE.into(),
            CLASS::IN.into(),
            false,
        ));
        *packet.opt_mut() = Some(OPT {
            opt_codes: Vec::new(),
            udp_packet_size: DATAGRAM_BYTES,
            version: 0,
        });

        Ok(Self {
            id,
            name: name.to_owned(),
            bytes: packet.build_bytes_vec().map_err(io::Error::other)?,
            asks_for: PhantomData,
        })
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Decodes a response. Returns `None` if `bytes` is not a response to this query. It follows
    /// Go's `checkHeader`.
    pub(super) fn read(&self, bytes: &[u8]) -> Option<Reply<R>> {
        if bytes.len() < HEADER_BYTES {
            return None;
        }

        let has = |flag| header_buffer::has_flags(bytes, flag).unwrap_or(false);
        if header_buffer::id(bytes).ok()? != self.id || !has(PacketFlag::RESPONSE) {
            return None;
        }

        // A truncated response may end anywhere, so it is not parsed.
        if has(PacketFlag::TRUNCATION) {
            return Some(Reply::Truncated);
        }

        let packet = Packet::parse(bytes).ok()?;
        let question = packet.questions.first()?;
        let name = question.qname.to_string();
        if question.qtype != R::TYPE.into() || !name.eq_ignore_ascii_case(&self.name) {
            return None;
        }

        Some(match packet.rcode() {
            RCODE::NameError => Reply::Records(Vec::new()),
            RCODE::NoError if is_lame_referral(&packet) => Reply::Refused("lame referral"),
            // Aliases may precede the records, so answers of other types are skipped.
            RCODE::NoError => {
                let data = packet.answers.iter().map(|answer| &answer.rdata);
                Reply::Records(data.filter_map(R::read).collect())
            }
            _ => Reply::Refused("server misbehaving"),
        })
    }
}

/// Returns whether a server neither knows the name nor forwards queries, which it indicates by an
/// empty response.
fn is_lame_referral(packet: &Packet<'_>) -> bool {
    let is_authoritative = packet.has_flags(PacketFlag::AUTHORITATIVE_ANSWER);
    let has_recursion = packet.has_flags(PacketFlag::RECURSION_AVAILABLE);
    packet.answers.is_empty() && !is_authoritative && !has_recursion && packet.opt().is_none()
}

/// An SRV record (RFC 2782).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Srv {
    /// The host without its trailing dot.
    pub host: String,
    pub port: u16,
    /// Lower values are preferred.
    pub priority: u16,
    /// The share among records of the same priority.
    pub weight: u16,
}

impl RecordType for Srv {
    const TYPE: TYPE = TYPE::SRV;

    fn read(data: &RData<'_>) -> Option<Self> {
        let RData::SRV(srv) = data else { return None };
        Some(Self {
            host: srv.target.to_string(),
            port: srv.port,
            priority: srv.priority,
            weight: srv.weight,
        })
    }
}

/// A string is a PTR record, which contains one name of an address.
impl RecordType for String {
    const TYPE: TYPE = TYPE::PTR;

    fn read(data: &RData<'_>) -> Option<Self> {
        match data {
            RData::PTR(name) => Some(name.to_string()),
            _ => None,
        }
    }
}
