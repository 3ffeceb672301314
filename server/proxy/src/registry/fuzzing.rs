//! The entry point through which the fuzzer and the tests feed mutated input to the decoder of the
//! entries in the list of proxies. A running proxy does not use this module.

use metastore_fuzzing::Decoder;
use metastore_proto::mvccpb::KeyValue;

use super::{decode, encode};

/// Reads the value of a proxy's key.
pub const REGISTRY: Decoder = Decoder {
    name: "proxy-registry",
    generate: || vec![encode("127.0.0.1:23790", "host").into_bytes()],
    decode: |input| {
        let record = KeyValue {
            value: input.to_vec().into(),
            ..KeyValue::default()
        };
        decode(&record).is_some()
    },
    memory_factor: 20,
};

#[cfg(test)]
mod tests {
    #[test]
    fn any_entry_of_the_registry_is_read_or_ignored() {
        super::REGISTRY.test();
    }
}
