//! Each write has its own key, and a random value that can be found in files, because it cannot be compressed.

use std::collections::BTreeSet;
use std::path::Path;

use memchr::memmem;
use metastore_harness::requests::{prefix, put};
use metastore_proto::etcdserverpb::{PutRequest, RangeRequest, RangeResponse};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::files;

pub(crate) type WriteId = usize;
pub(crate) type Writes = BTreeSet<WriteId>;

const VALUE_BYTES: usize = 200;

/// The response to a linearizable read of all keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) revision: i64,
    /// The writes with their revisions, oldest first.
    pub(crate) history: Vec<(i64, WriteId)>,
    pub(crate) has_wrong_data: bool,
}

impl View {
    pub(crate) fn writes(&self) -> Writes {
        self.writes_after(0)
    }

    pub(crate) fn writes_after(&self, revision: i64) -> Writes {
        let later = self.history.iter().filter(|(at, _)| *at > revision);
        later.map(|(_, id)| *id).collect()
    }
}

/// All writes that were sent.
pub(crate) struct Workload {
    prefix: &'static str,
    sent: Vec<PutRequest>,
}

impl Workload {
    pub(crate) fn new(is_kubernetes: bool) -> Self {
        let prefix = if is_kubernetes {
            "/registry/pods/default/"
        } else {
            "/orders/"
        };
        Self {
            prefix,
            sent: Vec::new(),
        }
    }

    pub(crate) fn next_write(&mut self) -> (WriteId, PutRequest) {
        let id = self.sent.len();
        let mut value = vec![0_u8; VALUE_BYTES];
        StdRng::seed_from_u64(id as u64).fill(&mut value[..]);
        self.sent.push(put(format!("{}{id}", self.prefix), value));
        (id, self.sent[id].clone())
    }

    pub(crate) fn read_request(&self) -> RangeRequest {
        prefix(self.prefix)
    }

    pub(crate) fn decode(&self, response: &RangeResponse) -> View {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        let mut view = View {
            revision,
            ..View::default()
        };
        for kv in &response.kvs {
            match self
                .sent
                .iter()
                .position(|put| put.key == kv.key && put.value == kv.value)
            {
                Some(id) => view.history.push((kv.mod_revision, id)),
                None => view.has_wrong_data = true,
            }
        }
        view.history.sort_unstable();
        view
    }

    /// Returns the writes whose values are in this file, or in a file below this directory.
    pub(crate) fn find_in(&self, path: &Path) -> Writes {
        let mut found = Writes::new();
        for file in files::list(path) {
            let content = files::read_written(&file);
            for (id, put) in self.sent.iter().enumerate() {
                // Compression can merge the ends of a value with its neighbours.
                let middle = &put.value[VALUE_BYTES / 2..][..16];
                if !found.contains(&id) && memmem::find(&content, middle).is_some() {
                    found.insert(id);
                }
            }
        }
        found
    }
}
