//! Changes valid input at random, so that much of it remains valid.

use std::ops::Range;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// Maximum number of changes at once.
const MAX_CHANGES: usize = 4;
/// Maximum length of a part that is repeated often.
const MAX_REPEATED_BYTES: usize = 12;
/// Numbers at which checks of lengths and arithmetic operations fail.
const NUMBERS: [u64; 17] = [
    0,
    1,
    2,
    0x7f,
    0x80,
    0xff,
    0x100,
    0x7fff,
    0xffff,
    0x7fff_ffff,
    0x8000_0000,
    0xffff_ffff,
    1 << 40,
    (1 << 63) - 1,
    1 << 63,
    u64::MAX - 1,
    u64::MAX,
];

pub(crate) struct Mutator {
    pub(crate) random: StdRng,
    /// Maximum length of the result.
    pub(crate) max_bytes: usize,
}

impl Mutator {
    /// Changes the input at some places. Parts of `others` may be inserted.
    pub(crate) fn mutate(&mut self, input: &mut Vec<u8>, others: &[Vec<u8>]) {
        for _ in 0..self.random.random_range(1..=MAX_CHANGES) {
            self.change(input, others);
            input.truncate(self.max_bytes);
        }
    }

    fn change(&mut self, input: &mut Vec<u8>, others: &[Vec<u8>]) {
        let part = self.part_of(input);
        match self.random.random_range(0..10) {
            0..3 => {
                if let Some(byte) = input.get_mut(part.start) {
                    *byte ^= 1 << self.random.random_range(0..8);
                }
            }
            3 => {
                if let Some(byte) = input.get_mut(part.start) {
                    *byte = self.random.random();
                }
            }
            4..6 => self.write_number(input, part.start),
            6 => drop(input.drain(part)),
            7 => input.truncate(part.start),
            8 => {
                let other = others
                    .choose(&mut self.random)
                    .map_or(&[][..], Vec::as_slice);
                let inserted = other[self.part_of(other)].to_vec();
                input.splice(part.start..part.start, inserted);
            }
            _ => self.repeat(input, part),
        }
    }

    /// Returns a part of the input, which is usually short.
    fn part_of(&mut self, input: &[u8]) -> Range<usize> {
        let start = self.random.random_range(0..=input.len());
        let remaining = input.len() - start;
        let longest = if self.random.random_bool(0.8) {
            remaining.min(16)
        } else {
            remaining
        };
        start..start + self.random.random_range(0..=longest)
    }

    /// Overwrites bytes with a number in one of the usual encodings.
    fn write_number(&mut self, input: &mut Vec<u8>, start: usize) {
        let number = *NUMBERS.choose(&mut self.random).expect("there are some");
        let bytes = match self.random.random_range(0..3) {
            0 => number.to_le_bytes().to_vec(),
            1 => number.to_be_bytes().to_vec(),
            _ => varint(number),
        };
        let length = *[1_usize, 2, 4, 8]
            .choose(&mut self.random)
            .expect("there are some");
        let bytes = if self.random.random() {
            &bytes[..length.min(bytes.len())]
        } else {
            &bytes[bytes.len().saturating_sub(length)..]
        };
        let end = input.len().min(start + bytes.len());
        input.splice(start..end, bytes.iter().copied());
    }

    /// Repeats a short part up to the maximum length, which finds recursion without a limit, or a longer part once.
    fn repeat(&mut self, input: &mut Vec<u8>, part: Range<usize>) {
        let repeated = input[part.clone()].to_vec();
        let free_bytes = self.max_bytes.saturating_sub(input.len());
        let count_max = match repeated.len() {
            0 => return,
            1..=MAX_REPEATED_BYTES => free_bytes / repeated.len(),
            _ => 1,
        };
        let count = self.random.random_range(0..=count_max);
        input.splice(part.end..part.end, repeated.repeat(count));
    }
}

/// Encodes a number like protobuf.
fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number > 0x7f {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn a_seed_results_in_the_same_mutations_of_limited_length() {
        let run = || {
            let mut mutator = Mutator {
                random: StdRng::seed_from_u64(1),
                max_bytes: 1_000,
            };
            let inputs = [b"one input".to_vec(), Vec::new(), vec![7; 900]];
            let mutations = (0..5_000).map(|number| {
                let mut input = inputs[number % inputs.len()].clone();
                mutator.mutate(&mut input, &inputs);
                input
            });
            mutations.collect::<Vec<_>>()
        };
        let mutations = run();
        assert_eq!(mutations, run());
        assert!(mutations.iter().all(|input| input.len() <= 1_000));
        assert!(mutations.iter().any(|input| input.len() > 900));
    }
}
