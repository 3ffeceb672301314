//! Lets the fuzzer and the tests feed mutated keys to the code that reads a discovery registry.
//! These keys come from another cluster, so they can contain anything.

use metastore_fuzzing::{Decoder, join_parts, split_parts};
use metastore_proto::etcdserverpb::RangeResponse;
use metastore_proto::mvccpb::KeyValue;

use super::registered_members::{RegisteredMembers, RegistryKeys};

/// Reads the registered members. The first part of the input is the size of the cluster. The other
/// parts are alternately a key and its value.
pub const REGISTRY: Decoder = Decoder {
    name: "discovery-registry",
    generate: || vec![join_parts(&REGISTERED)],
    decode: |input| read_members(&split_parts(input)).is_some(),
    memory_factor: 200,
};

/// The parts of a valid input, from which the mutations start.
const REGISTERED: [&str; 5] = [
    "2",
    "/_etcd/registry/token/members/7",
    "m1=http://a:2380,m1=https://[::1]:2380",
    "/_etcd/registry/token/members/8",
    "m2=http://b:2380",
];

fn read_members(parts: &[&[u8]]) -> Option<String> {
    let (&size, members) = parts.split_first()?;
    let size = response(&[b"size", size]);
    let keys = RegistryKeys::new("token", 7);
    let members = RegisteredMembers::read(&keys, &size, &response(members)).ok()?;
    members.initial_cluster().ok()
}

fn response(parts: &[&[u8]]) -> RangeResponse {
    let pair = |pair: &[&[u8]]| KeyValue {
        key: pair[0].to_vec().into(),
        value: pair[1].to_vec().into(),
        ..KeyValue::default()
    };
    RangeResponse {
        kvs: parts.chunks_exact(2).map(pair).collect(),
        ..RangeResponse::default()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn any_registry_is_read_or_rejected() {
        super::REGISTRY.test();
    }
}
