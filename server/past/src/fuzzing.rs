//! Registers the decoder of Kubernetes' metadata for fuzzing, which mutates the example values and
//! passes them to the decoder.

use metastore_fuzzing::Decoder;

use crate::metadata::{EXAMPLES, decode};

pub const METADATA: Decoder = Decoder {
    name: "object-metadata",
    generate: || EXAMPLES.concat().into_iter().map(Vec::from).collect(),
    decode: |input| decode(input).is_ok(),
    memory_factor: 4,
};

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_value_is_decoded_or_reported() {
        super::METADATA.test();
    }
}
