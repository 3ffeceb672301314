//! Converts a heap dump of jemalloc to a profile in pprof's format. The parent module calls this
//! when a client requests the heap profile.
//!
//! The existing crates for this conversion are not used, because they remove prost's limit for
//! nested messages from all decoders in the binary. One short message of another member could then
//! overflow the stack.

use std::collections::HashMap;
use std::ffi::c_void;
use std::io::Write;
use std::num::ParseIntError;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context;
use flate2::Compression;
use flate2::write::GzEncoder;
use pprof::protos::{Function, Line, Location, Message, Profile, Sample, ValueType};

/// The memory that was allocated with the same call stack, and has not been released.
#[derive(Debug, PartialEq)]
struct StackUsage {
    /// Return addresses, innermost first.
    addresses: Vec<u64>,
    bytes: i64,
}

/// Converts a dump, and compresses the profile with gzip as Go does.
///
/// # Errors
/// The dump has another format.
pub(super) fn to_pprof(dump: &str) -> anyhow::Result<Vec<u8>> {
    let mut builder = ProfileBuilder::new();
    for usage in parse(dump)? {
        builder.add(&usage);
    }
    let mut compressed = GzEncoder::new(Vec::new(), Compression::default());
    compressed.write_all(&builder.finish().encode_to_vec())?;
    Ok(compressed.finish()?)
}

/// Parses a dump. Its first line has the average number of bytes between two samples. Each stack
/// then has a line `@` with its addresses, followed by a line `t*`. That line has the number of the
/// sampled objects and their bytes, summed over all threads.
fn parse(dump: &str) -> anyhow::Result<Vec<StackUsage>> {
    let mut lines = dump.lines();
    let first = lines.next().and_then(|line| line.strip_prefix("heap_v2/"));
    let interval: f64 = first
        .context("jemalloc has written no heap dump")?
        .parse()?;

    let mut usages = Vec::new();
    let mut stack = None;
    for line in lines {
        let mut words = line.split_whitespace();
        match words.next() {
            Some("@") => {
                let addresses = words.map(parse_address).collect::<Result<Vec<_>, _>>();
                stack = Some(addresses.context("a heap dump has an invalid address")?);
            }
            Some("t*:") => {
                // The first of these lines is the sum over all stacks.
                let Some(addresses) = stack.take() else {
                    continue;
                };
                let mut number = || words.next()?.trim_end_matches(':').parse::<f64>().ok();
                let sampled = number().zip(number());
                let (objects, bytes) = sampled.context("a heap dump has an invalid number")?;
                let bytes = estimate_bytes(objects, bytes, interval);
                usages.push(StackUsage { addresses, bytes });
            }
            _ => {}
        }
    }
    Ok(usages)
}

fn parse_address(word: &str) -> Result<u64, ParseIntError> {
    u64::from_str_radix(word.trim_start_matches("0x"), 16)
}

/// Estimates the size of all objects from the sampled ones. An object is sampled with a probability
/// that depends on its size.
fn estimate_bytes(objects: f64, bytes: f64, interval: f64) -> i64 {
    if objects == 0.0 {
        return 0;
    }
    let probability = 1.0 - (-bytes / objects / interval).exp();
    (bytes / probability) as i64
}

/// Builds a profile from samples. A profile stores each string, function and location once, and
/// refers to it by a number.
struct ProfileBuilder {
    profile: Profile,
    /// The index of each string in the profile's table.
    strings: HashMap<String, i64>,
    /// The id of each function, by the index of its name.
    functions: HashMap<i64, u64>,
    /// The id of each location, by its address.
    locations: HashMap<u64, u64>,
}

impl ProfileBuilder {
    fn new() -> Self {
        let mut builder = Self {
            profile: Profile::default(),
            strings: HashMap::new(),
            functions: HashMap::new(),
            locations: HashMap::new(),
        };
        // The format requires the first string to be empty.
        builder.string("");
        let unit = builder.string("bytes");
        let [used, space] = ["inuse_space", "space"].map(|name| builder.string(name));
        builder.profile.sample_type = vec![ValueType { ty: used, unit }];
        builder.profile.period_type = Some(ValueType { ty: space, unit });
        builder
    }

    fn add(&mut self, usage: &StackUsage) {
        let addresses = usage.addresses.iter();
        let sample = Sample {
            location_id: addresses.map(|address| self.location(*address)).collect(),
            value: vec![usage.bytes],
            label: Vec::new(),
        };
        self.profile.sample.push(sample);
    }

    fn finish(mut self) -> Profile {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let nanoseconds = now.unwrap_or_default().as_nanos();
        self.profile.time_nanos = i64::try_from(nanoseconds).unwrap_or(0);
        self.profile
    }

    /// Returns the index of a string, and adds the string if it is new.
    fn string(&mut self, text: &str) -> i64 {
        if let Some(number) = self.strings.get(text) {
            return *number;
        }
        let number = self.profile.string_table.len() as i64;
        self.profile.string_table.push(text.to_owned());
        self.strings.insert(text.to_owned(), number);
        number
    }

    /// Returns the id of a function, and adds the function if it is new.
    fn function(&mut self, name: &str) -> u64 {
        let name = self.string(name);
        let next = self.functions.len() as u64 + 1;
        let id = *self.functions.entry(name).or_insert(next);
        if id == next {
            self.profile.function.push(Function {
                id,
                name,
                system_name: name,
                ..Function::default()
            });
        }
        id
    }

    /// Returns the id of the location of a return address, and adds the location if it is new. A
    /// location has several functions if some were inlined there.
    fn location(&mut self, address: u64) -> u64 {
        if let Some(id) = self.locations.get(&address) {
            return *id;
        }

        let mut line = Vec::new();
        backtrace::resolve(address as *mut c_void, |symbol| {
            if let Some(name) = symbol.name() {
                line.push(Line {
                    function_id: self.function(&format!("{name:#}")),
                    line: symbol.lineno().unwrap_or(0).into(),
                });
            }
        });

        let id = self.locations.len() as u64 + 1;
        self.locations.insert(address, id);
        self.profile.location.push(Location {
            id,
            address,
            line,
            ..Location::default()
        });
        id
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;

    use super::*;

    /// Two stacks with addresses in a function of this module.
    fn dump() -> String {
        let inside = parse as fn(&str) -> anyhow::Result<Vec<StackUsage>> as usize + 1;
        format!(
            "heap_v2/1000\n  t*: 3: 4000 [0: 0]\n  t0: 3: 4000 [0: 0]\n@ {inside:#x} {inside:#x}\n  t*: 2: 2000 [0: 0]\n  \
             t0: 2: 2000 [0: 0]\n@ {inside:#x}\n  t*: 1: 2000 [0: 0]\n\nMAPPED_LIBRARIES:\n00400000-00500000 r-xp a\n"
        )
    }

    #[test]
    fn sizes_are_estimated_from_the_samples() {
        let usages = parse(&dump()).expect("a dump");
        let found: Vec<_> = usages
            .iter()
            .map(|usage| (usage.addresses.len(), usage.bytes))
            .collect();
        assert_eq!(found, [(2, 3163), (1, 2313)]);
        for invalid in [
            "",
            "heap_v1/1\n",
            "heap_v2/1\n@ x\n",
            "heap_v2/1\n@ 1\n t*: 1\n",
        ] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_profile_names_the_functions() {
        let compressed = to_pprof(&dump()).expect("a profile");
        let mut bytes = Vec::new();
        let mut decoder = GzDecoder::new(&compressed[..]);
        decoder.read_to_end(&mut bytes).expect("compressed");
        let profile = Profile::decode(&bytes[..]).expect("a profile");
        assert_eq!((profile.sample.len(), profile.location.len()), (2, 1));
        assert_eq!(profile.sample[0].location_id, [1, 1]);
        let names = profile.string_table;
        // Line tables contain names without their modules.
        let parse = |name: &String| name.ends_with("parse");
        assert!(names.iter().any(parse), "{names:?}");
    }
}
