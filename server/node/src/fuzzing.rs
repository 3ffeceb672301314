//! The fuzz target for the file in which a member saves its simple tokens. The fuzzer, and a test
//! in this file, mutate a valid file and load it, which must neither panic nor use too much memory.

use std::fs;

use metastore_fuzzing::{Decoder, directory};

use crate::token_file::{SavedToken, SavedTokens, TokenFile};

/// Loads the input as the file that the member's previous run has saved.
pub const TOKENS: Decoder = Decoder {
    name: "saved-tokens",
    generate: || vec![write_tokens()],
    decode: |input| {
        let files = directory();
        fs::write(files.path().join(FILE), input).expect("the input can be written");
        // A corrupt file results in no tokens instead of an error.
        TokenFile::of(files.path()).read() != SavedTokens::default()
    },
    // This is the memory that is allowed for each byte of input. It is high because an empty token
    // takes only two bytes in the input, but a whole struct in memory.
    memory_factor: 200,
};

const FILE: &str = "SESSIONS";

fn write_tokens() -> Vec<u8> {
    let files = directory();
    let token = |number: u8| SavedToken {
        token_hash: vec![number; 32],
        user: "ann".to_owned(),
        index: number.into(),
        ends_ms: u64::MAX,
    };
    let tokens = SavedTokens {
        auth_revision: 3,
        tokens: vec![token(1), token(2)],
    };

    let written = TokenFile::of(files.path()).write(&tokens);
    written.expect("written");
    fs::read(files.path().join(FILE)).expect("the file exists")
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_file_of_tokens_is_loaded_or_ignored() {
        super::TOKENS.test();
    }
}
