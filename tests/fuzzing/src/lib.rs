//! Runs decoders with generated and mutated input.
//!
//! Each crate that decodes bytes from a disk, a network or a file of a user has a module `fuzzing` with its [`Decoder`]s. Its
//! unit tests run them with [`Decoder::test`], and `fuzz/` runs the same decoders with libFuzzer. An input that failed once
//! is stored in `regressions/<decoder>/`, and the test decodes it before all others.
//!
//! Guarantees: a decoder fails the test if it panics, does not return, or uses more memory than its limit. The input that
//! caused it remains in a file, even if the process was killed. The same seed results in the same sequence of inputs.
//!
//! | variable | effect |
//! |---|---|
//! | `METASTORE_FUZZ_SECONDS` | duration of each test, instead of its number of mutations in `mutations.txt` |
//! | `METASTORE_FUZZ_SEED`, or else `METASTORE_SEED` | any text; another one results in other mutations |
//! | `METASTORE_FUZZ_INPUT` | decodes only this file |

mod input;
mod memory;
mod mutation;
mod process;

use std::env;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

pub use input::{directory, file, join_parts, split_parts};
pub use memory::{CountingAllocator, count_all_threads};

use input::CurrentInput;
use mutation::Mutator;

/// Memory that each decoder can use for any input, such as read buffers.
const FIXED_BYTES: usize = 4 << 20;
/// Maximum length of mutated input, unless the generated input is longer.
const MAX_INPUT_BYTES: usize = 64 << 10;
/// Number of valid inputs that are mutated further.
const MAX_INPUTS: usize = 500;
/// Number of mutations for a decoder that `mutations.txt` does not list.
const DEFAULT_MUTATIONS: u64 = 1000;

/// A function that decodes bytes from outside, and valid input for it.
#[derive(Debug, Clone, Copy)]
pub struct Decoder {
    pub name: &'static str,
    /// Generates valid input.
    pub generate: fn() -> Vec<Vec<u8>>,
    /// Decodes the input. Returns whether it is valid.
    pub decode: fn(&[u8]) -> bool,
    /// How many bytes of memory the decoder can use for each byte of input, in addition to some read buffers.
    pub memory_factor: usize,
}

impl Decoder {
    /// Decodes the input. Returns whether it is valid.
    ///
    /// # Panics
    /// The decoder panics, or uses too much memory.
    pub fn check(&self, input: &[u8]) -> bool {
        let (is_valid, used) = memory::measure(|| (self.decode)(input));
        let limit = FIXED_BYTES + self.memory_factor * input.len();
        assert!(
            used <= limit,
            "decoder {} used {used} bytes of memory for an input of {} bytes",
            self.name,
            input.len()
        );
        is_valid
    }

    /// Decodes the input that failed once, the generated input, and then a fixed number of mutations of it. Must be
    /// called by a test, which runs again in a process of its own, so that the memory of all threads can be counted.
    ///
    /// # Panics
    /// Generated input is invalid, [`Decoder::check`] panics, or the binary lacks the [`CountingAllocator`].
    pub fn test(&self) {
        if !process::has_one_test() {
            return process::run_current_test();
        }
        count_all_threads();
        self.run();
    }

    fn run(&self) {
        assert!(
            memory::is_counted(),
            "the binary lacks the CountingAllocator"
        );
        let mut current = CurrentInput::new(self.name);
        if let Some(path) = env::var_os("METASTORE_FUZZ_INPUT") {
            let input = fs::read(path).expect("METASTORE_FUZZ_INPUT names a readable file");
            let is_valid = self.check(&input);
            eprintln!("decoder {}: valid: {is_valid}", self.name);
            return;
        }
        for input in input::regressions(self.name) {
            current.set(&input);
            self.check(&input);
        }
        let mut inputs = (self.generate)();
        assert!(!inputs.is_empty(), "no input was generated");
        for (number, input) in inputs.iter().enumerate() {
            current.set(input);
            let is_valid = self.check(input);
            assert!(is_valid, "generated input {number} is invalid");
        }
        let (seed, duration, count) = (seed(), duration(), mutation_count(self.name));
        eprintln!("decoder {}: METASTORE_FUZZ_SEED={seed}", self.name);
        let longest = inputs.iter().map(Vec::len).max().unwrap_or(0);
        let mut mutator = Mutator {
            random: StdRng::seed_from_u64(hash(&seed)),
            max_bytes: MAX_INPUT_BYTES.max(2 * longest),
        };
        let (started, mut mutations) = (Instant::now(), 0_u64);
        while duration.map_or(mutations < count, |duration| started.elapsed() < duration) {
            let mut input = inputs
                .choose(&mut mutator.random)
                .cloned()
                .unwrap_or_default();
            mutator.mutate(&mut input, &inputs);
            current.set(&input);
            if self.check(&input) {
                // Further mutations reach deeper than those of the generated input.
                match inputs.len() {
                    MAX_INPUTS.. => {
                        let replaced = mutator.random.random_range(0..inputs.len());
                        inputs[replaced] = input;
                    }
                    _ => inputs.push(input),
                }
            }
            mutations += 1;
        }
        eprintln!("decoder {}: {mutations} mutations", self.name);
        assert!(mutations > 0, "no mutation was decoded");
    }
}

fn duration() -> Option<Duration> {
    let seconds = env::var("METASTORE_FUZZ_SECONDS").ok()?;
    let seconds = seconds.parse().expect("METASTORE_FUZZ_SECONDS is a number");
    Some(Duration::from_secs_f64(seconds))
}

/// Returns the number of mutations for a decoder. The file is read at run time, so that a change compiles nothing.
fn mutation_count(decoder: &str) -> u64 {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("mutations.txt");
    let table = fs::read_to_string(path).expect("mutations.txt can be read");
    let mut rows = table.lines().filter_map(|line| line.split_once(' '));
    let row = rows.find(|(name, _)| *name == decoder);
    row.map_or(DEFAULT_MUTATIONS, |(_, count)| {
        count.parse().expect("mutations.txt has a number")
    })
}

fn seed() -> String {
    let seed = env::var("METASTORE_FUZZ_SEED").or_else(|_| env::var("METASTORE_SEED"));
    seed.unwrap_or_default()
}

fn hash(text: &str) -> u64 {
    let add = |hash: u64, byte: u8| hash.wrapping_mul(31).wrapping_add(byte.into());
    text.bytes().fold(7, add)
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::panic::catch_unwind;

    use super::*;

    const GOOD: Decoder = Decoder {
        name: "good",
        generate: || vec![b"valid".to_vec()],
        decode: |input| input.starts_with(b"v"),
        memory_factor: 1,
    };

    /// Tests a decoder that fails for some input. Returns its message.
    fn failure(decoder: Decoder) -> String {
        catch_unwind(|| decoder.run()).expect_err("the decoder fails");
        let path = input::path_for(decoder.name);
        let input = fs::read(&path).expect("the input remains");
        fs::remove_file(path).expect("removed");
        let panic = catch_unwind(|| decoder.check(&input)).expect_err("the input fails again");
        let message = panic.downcast_ref::<String>().cloned();
        message
            .or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string))
            .expect("a message")
    }

    #[test]
    fn a_good_decoder_passes() {
        GOOD.test();
        assert!(!input::path_for(GOOD.name).exists());
    }

    #[test]
    fn a_panic_is_found() {
        let message = failure(Decoder {
            name: "panicking",
            decode: |input| input.first().is_none_or(|first| first - b'v' < 9),
            ..GOOD
        });
        assert_eq!(message, "attempt to subtract with overflow");
    }

    #[test]
    fn an_allocation_that_the_input_only_claims_is_found() {
        let message = failure(Decoder {
            name: "allocating",
            decode: |input| {
                let claimed: usize = input.iter().map(|byte| usize::from(*byte)).sum();
                black_box(Vec::<u8>::with_capacity(claimed.min(10_000) << 12)).is_empty()
            },
            ..GOOD
        });
        assert!(
            message.contains("bytes of memory for an input of"),
            "{message}"
        );
    }

    #[test]
    fn input_that_failed_once_is_decoded_again() {
        let message = failure(Decoder {
            name: "regressing",
            decode: |input| {
                assert!(input != b"failed once", "it fails again");
                true
            },
            ..GOOD
        });
        assert_eq!(message, "it fails again");
    }

    #[test]
    fn invalid_generated_input_is_an_error() {
        let decoder = Decoder {
            name: "rejecting",
            decode: |_| false,
            ..GOOD
        };
        catch_unwind(|| decoder.run()).expect_err("the input is invalid");
        fs::remove_file(input::path_for(decoder.name)).expect("removed");
    }
}
