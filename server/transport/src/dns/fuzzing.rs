//! The fuzz targets for the responses of name servers and for `resolv.conf`. The fuzzer, and a test
//! in this file, mutate valid inputs and decode them, which must neither panic nor use too much
//! memory.

use metastore_fuzzing::Decoder;
use simple_dns::rdata::{PTR, RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, ResourceRecord};

use super::question::{Question, RecordType, Reply};
use super::{Resolver, Srv};

/// Reads the input as the response to a query for SRV records, and as the response to a reverse
/// lookup, whose PTR records are read as `String`. The ID in the input is replaced by that of the
/// query, which is random.
pub const RESPONSE: Decoder = Decoder {
    name: "dns-response",
    generate: || {
        vec![
            answer::<Srv>(SERVICE, srv()),
            answer::<String>(ADDRESS, ptr()),
        ]
    },
    decode: |input| has_records::<Srv>(SERVICE, input) | has_records::<String>(ADDRESS, input),
    // This is the memory that is allowed for each byte of input. It is high because a record of 14
    // bytes can refer to two names of 254 bytes.
    memory_factor: 1_000,
};

/// Parses a `resolv.conf`, and applies its search domains to a name. Sends no queries.
pub const CONFIGURATION: Decoder = Decoder {
    name: "resolv-conf",
    generate: || vec![RESOLV_CONF.as_bytes().to_vec()],
    decode: |input| {
        let resolver = Resolver::read(input);
        let names = resolver.names(SERVICE);
        // Invalid parts are ignored, so the input counts as valid if it has any effect.
        !names.is_empty() && resolver != Resolver::read(b"")
    },
    // The memory for each byte of input is high, because a search domain takes only two bytes in
    // the input, but a whole name is built for it.
    memory_factor: 200,
};

const RESOLV_CONF: &str = "# a comment\nnameserver 10.0.0.1\nnameserver fe80::1\ndomain other.example\n\
    search ns.svc.cluster.local. svc.cluster.local\nsortlist 10.0.0.0/255.0.0.0\n\
    options ndots:5 timeout:1 attempts:3 use-vc\n";
const SERVICE: &str = "_etcd-server._tcp.example.org";
const ADDRESS: &str = "1.2.0.192.in-addr.arpa";

fn has_records<R: RecordType>(name: &str, input: &[u8]) -> bool {
    let question = Question::<R>::new(name).expect("a valid name");
    let mut response = input.to_vec();
    if let (Some(id), Some(query_id)) = (response.get_mut(..2), question.bytes().get(..2)) {
        id.copy_from_slice(query_id);
    }
    matches!(question.read(&response), Some(Reply::Records(records)) if !records.is_empty())
}

/// Generates a response with three copies of a record.
fn answer<R: RecordType>(name: &str, data: RData<'_>) -> Vec<u8> {
    let question = Question::<R>::new(name).expect("a valid name");
    let query = Packet::parse(question.bytes()).expect("a query");

    let mut response = Packet::new_reply(0);
    response.set_flags(PacketFlag::RECURSION_AVAILABLE);
    response.questions = query.questions.clone();
    for _ in 0..3 {
        let name = Name::new_unchecked(name);
        let record = ResourceRecord::new(name, CLASS::IN, 60, data.clone());
        response.answers.push(record);
    }
    response.build_bytes_vec_compressed().expect("a response")
}

fn srv() -> RData<'static> {
    RData::SRV(SRV {
        priority: 1,
        weight: 7,
        port: 2380,
        target: Name::new_unchecked("m1.example.org"),
    })
}

fn ptr() -> RData<'static> {
    RData::PTR(PTR(Name::new_unchecked("m1.example.org")))
}

#[cfg(test)]
mod tests {
    #[test]
    fn any_response_is_read_or_rejected() {
        super::RESPONSE.test();
    }

    #[test]
    fn any_resolv_conf_is_read() {
        super::CONFIGURATION.test();
    }
}
