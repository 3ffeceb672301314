//! A naive model of the store: a list of all changes. It is slow, but obviously correct.

use metastore_mvcc::{KeyValue, Query, SortOrder, SortTarget};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub main: i64,
    pub sub: u32,
    pub key: Vec<u8>,
    /// `None` for a deletion.
    pub put: Option<Put>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Put {
    pub create: i64,
    pub version: i64,
    pub value: Vec<u8>,
    pub lease: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Naive {
    pub changes: Vec<Change>,
    pub revision: i64,
    pub compacted: i64,
    /// The previous compaction revision and the own one of each compaction.
    pub compactions: Vec<(i64, i64)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReadError {
    Compacted,
    Future,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Answer {
    pub kvs: Vec<Vec<u8>>,
    pub more: bool,
    pub count: i64,
    pub revision: i64,
}

impl Default for Naive {
    fn default() -> Self {
        Self {
            changes: Vec::new(),
            revision: 1,
            compacted: -1,
            compactions: Vec::new(),
        }
    }
}

impl Change {
    pub(crate) fn encoded(&self) -> Vec<u8> {
        self.encoded_as(false)
    }

    fn encoded_as(&self, keys_only: bool) -> Vec<u8> {
        let put = self.put.as_ref().expect("a put");
        let mut out = Vec::new();
        let kv = KeyValue {
            key: &self.key,
            create_revision: put.create,
            mod_revision: self.main,
            version: put.version,
            value: if keys_only { b"" } else { &put.value },
            lease: put.lease,
        };
        kv.encode(&mut out);
        out
    }

    /// Returns the record as etcd stores it.
    pub(crate) fn record(&self) -> Vec<u8> {
        if self.put.is_some() {
            return self.encoded();
        }
        let mut out = Vec::new();
        let kv = KeyValue {
            key: &self.key,
            ..KeyValue::default()
        };
        kv.encode(&mut out);
        out
    }
}

impl Change {
    fn hash(&self, hash: u32) -> u32 {
        let mut key = self.main.to_be_bytes().to_vec();
        key.push(b'_');
        key.extend_from_slice(&u64::from(self.sub).to_be_bytes());
        if self.put.is_none() {
            key.push(b't');
        }
        let hash = crc32c::crc32c_append(hash, &key);
        crc32c::crc32c_append(hash, &self.record())
    }
}

pub(crate) fn contains(query_key: &[u8], end: &[u8], key: &[u8]) -> bool {
    match end {
        [] => key == query_key,
        [0] => key >= query_key,
        end => key >= query_key && key < end,
    }
}

impl Naive {
    /// Returns the newest change of each key at or before `at`, in the order of keys.
    fn newest_at(&self, at: i64) -> Vec<&Change> {
        let mut newest: std::collections::BTreeMap<&[u8], &Change> = Default::default();
        for change in self.changes.iter().filter(|change| change.main <= at) {
            newest.insert(&change.key, change);
        }
        newest.into_values().collect()
    }

    pub(crate) fn live_at(&self, at: i64) -> Vec<&Change> {
        let newest = self.newest_at(at).into_iter();
        newest.filter(|change| change.put.is_some()).collect()
    }

    pub(crate) fn live_now(&self) -> Vec<&Change> {
        self.live_at(i64::MAX)
    }

    pub(crate) fn put(&mut self, main: i64, sub: u32, key: &[u8], value: &[u8], lease: i64) {
        let old = self.changes.iter().rfind(|change| change.key == key);
        let (create, version) = match old.and_then(|change| change.put.as_ref()) {
            Some(put) => (put.create, put.version + 1),
            None => (main, 1),
        };
        self.changes.push(Change {
            main,
            sub,
            key: key.to_vec(),
            put: Some(Put {
                create,
                version,
                value: value.to_vec(),
                lease,
            }),
        });
    }

    pub(crate) fn delete(&mut self, main: i64, sub: u32, key: &[u8], end: &[u8]) -> Vec<Change> {
        let live = self.live_now().into_iter();
        let deleted: Vec<Change> = live
            .filter(|change| contains(key, end, &change.key))
            .cloned()
            .collect();
        for (at, change) in deleted.iter().enumerate() {
            self.changes.push(Change {
                main,
                sub: sub + at as u32,
                key: change.key.clone(),
                put: None,
            });
        }
        deleted
    }

    /// Follows etcd's `txn/range.go` line by line.
    pub(crate) fn range(&self, query: &Query, current: i64) -> Result<Answer, ReadError> {
        if query.revision > current {
            return Err(ReadError::Future);
        }
        let at = if query.revision <= 0 {
            current
        } else {
            query.revision
        };
        if at < self.compacted {
            return Err(ReadError::Compacted);
        }
        let mut changes = self.live_at(at);
        changes.retain(|change| contains(&query.key, &query.end, &change.key));
        let count = changes.len() as i64;
        if query.count_only {
            changes.clear();
        }
        let filters = [
            query.min_mod_revision,
            query.max_mod_revision,
            query.min_create_revision,
            query.max_create_revision,
        ];
        let filtered = filters.iter().any(|bound| *bound != 0);
        let default_order = query.order == SortOrder::None
            || (query.target == SortTarget::Key && query.order == SortOrder::Ascend);
        if query.limit > 0 && default_order && !filtered {
            changes.truncate(query.limit as usize + 1);
        }
        changes.retain(|change| {
            let create = change.put.as_ref().unwrap().create;
            let [min_mod, max_mod, min_create, max_create] = filters;
            !(max_mod != 0 && change.main > max_mod
                || min_mod != 0 && change.main < min_mod
                || max_create != 0 && create > max_create
                || min_create != 0 && create < min_create)
        });
        sort(&mut changes, query);
        let more = query.limit > 0 && changes.len() > query.limit as usize;
        if more {
            changes.truncate(query.limit as usize);
        }
        let kvs = changes.into_iter().map(|change| {
            let mut kv = change.clone();
            if query.keys_only && query.target != SortTarget::Value {
                kv.put.as_mut().unwrap().lease = 0;
            }
            kv.encoded_as(query.keys_only)
        });
        Ok(Answer {
            kvs: kvs.collect(),
            more,
            count,
            revision: current,
        })
    }

    /// Returns the changes that remain after a finished compaction, according to etcd's rules.
    pub(crate) fn retained(&self) -> Vec<&Change> {
        self.retained_after(self.compacted)
    }

    fn retained_after(&self, at: i64) -> Vec<&Change> {
        let available = self.available(at);
        let changes = self.changes.iter();
        changes
            .filter(|change| change.main > at || available.contains(change))
            .collect()
    }

    /// Returns the changes at or before `at` that a compaction at `at` keeps.
    fn available(&self, at: i64) -> Vec<&Change> {
        let mut newest = self.newest_at(at);
        newest.retain(|change| change.put.is_some() || change.main == at);
        newest
    }

    /// Returns the hash that etcd computes during a compaction from `previous` to `compacted`.
    pub(crate) fn compaction_hash(&self, previous: i64, compacted: i64) -> u32 {
        let available = self.available(compacted);
        let mut hash = crc32c::crc32c(b"key");
        for change in self.retained_after(previous) {
            let is_old = change.main <= previous;
            if change.main > compacted
                || is_old && !available.is_empty() && !available.contains(&change)
                || change.main == previous && change.put.is_none()
            {
                continue;
            }
            hash = change.hash(hash);
        }
        hash
    }

    /// Returns etcd's `hashByRev` over the changes that remain after a compaction.
    pub(crate) fn hash(&self, revision: i64) -> u32 {
        let mut live = self.live_at(revision);
        // If one transaction deletes a key and puts it again, etcd treats it as deleted: a compaction at that revision
        // removes it in etcd, but not here.
        let deleted = |key: &[u8]| {
            let mut changes = self.changes.iter().filter(|change| change.main == revision);
            changes.any(|change| change.put.is_none() && change.key == key)
        };
        live.retain(|change| revision == self.compacted || !deleted(&change.key));
        let mut hash = crc32c::crc32c(b"key");
        for change in self.retained() {
            if change.main > revision {
                continue;
            }
            if change.main <= self.compacted && !live.is_empty() && !live.contains(&change) {
                continue;
            }
            if change.main == self.compacted && change.put.is_none() {
                continue;
            }
            hash = change.hash(hash);
        }
        hash
    }
}

fn sort(changes: &mut [&Change], query: &Query) {
    let put = |change: &Change| change.put.clone().unwrap();
    let by = |a: &&Change, b: &&Change| match query.target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => put(a).version.cmp(&put(b).version),
        SortTarget::Create => put(a).create.cmp(&put(b).create),
        SortTarget::Mod => a.main.cmp(&b.main),
        SortTarget::Value => put(a).value.cmp(&put(b).value),
    };
    match query.order {
        SortOrder::Descend => changes.sort_by(|a, b| by(b, a)),
        SortOrder::None | SortOrder::Ascend => changes.sort_by(by),
    }
}
