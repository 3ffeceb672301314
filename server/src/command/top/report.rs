//! What `top` shows, combined from the responses of members or taken from a file.
//!
//! Guarantees: every text is printable. The names of the fields are those of the JSON output, and must not change. A figure
//! that the source does not have is `None`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Instant;

use metastore_proto::metastorepb::{GroupUsage, KeyUsage, PrefixUsage, UsageResponse};
use metastore_proto::printable_key;
use serde::Serialize;

/// The response of one member.
pub(super) struct Sample {
    pub(super) url: String,
    pub(super) time: Instant,
    pub(super) usage: UsageResponse,
}

#[derive(Serialize)]
pub(super) struct Report {
    /// The URL or the file that the sizes and keys are from.
    pub(super) source: String,
    pub(super) revision: i64,
    pub(super) size: u64,
    /// The size of the database in a file, including its free pages.
    pub(super) file_size: Option<u64>,
    pub(super) quota: Option<u64>,
    pub(super) group_quota: Option<u64>,
    pub(super) is_group_quota_enforced: bool,
    /// Number of members whose watchers and clients are summed.
    pub(super) members: usize,
    pub(super) groups: Vec<Group>,
    pub(super) prefix_quotas: Vec<PrefixQuota>,
    pub(super) largest_keys: Vec<Key>,
    pub(super) most_rewritten_keys: Vec<Key>,
    pub(super) clients: Vec<Client>,
    /// Why endpoints are not included.
    pub(super) notes: Vec<String>,
}

#[derive(Serialize)]
pub(super) struct Group {
    pub(super) prefix: String,
    pub(super) is_other: bool,
    pub(super) keys: u64,
    pub(super) bytes: u64,
    pub(super) history_bytes: u64,
    pub(super) revisions: Option<u64>,
    pub(super) writes_per_second: Option<f64>,
    pub(super) watchers: Option<u64>,
    pub(super) is_above_share: bool,
}

#[derive(Serialize)]
pub(super) struct PrefixQuota {
    pub(super) prefix: String,
    pub(super) keys: u64,
    pub(super) bytes: u64,
    pub(super) history_bytes: u64,
    pub(super) max_keys: Option<u64>,
    pub(super) max_bytes: Option<u64>,
}

#[derive(Serialize)]
pub(super) struct Key {
    pub(super) key: String,
    pub(super) bytes: u64,
    pub(super) history_bytes: u64,
    pub(super) revisions: u64,
}

#[derive(Default, Serialize)]
pub(super) struct Client {
    pub(super) common_name: String,
    pub(super) user: String,
    pub(super) address: String,
    pub(super) is_other: bool,
    pub(super) requests: u64,
    pub(super) received_bytes: u64,
    pub(super) sent_bytes: u64,
    pub(super) microseconds: u64,
}

impl Report {
    pub(super) fn of_file(file: &Path, file_size: u64, usage: &UsageResponse) -> Self {
        let mut report = Self::new(file.as_os_str().as_bytes(), usage);
        report.file_size = Some(file_size);
        for (group, usage) in report.groups.iter_mut().zip(&usage.groups) {
            group.revisions = Some(usage.writes);
        }
        report
    }

    /// Returns the store of the first sample, with the watchers and clients of all members; `None` without a sample.
    pub(super) fn of_members(samples: &[Sample], previous: &[Sample]) -> Option<Self> {
        let first = samples.first()?;
        let mut report = Self::new(first.url.as_bytes(), &first.usage);
        let (mut members, mut ids) = (Vec::new(), HashSet::new());
        for sample in samples {
            let (cluster, member) = sample.ids();
            if cluster != first.ids().0 {
                let url = printable_key(sample.url.as_bytes());
                let note = format!("{url}: it belongs to another cluster");
                report.notes.push(note);
            } else if ids.insert(member) {
                members.push(&sample.usage);
            }
        }
        let watchers = sum_by_group(&members, |group| group.watchers);
        let previous = previous.iter().find(|sample| sample.ids() == first.ids());
        let rates = previous.map(|previous| write_rates(previous, first));
        let mut rates = rates.into_iter().flatten();
        for (group, usage) in report.groups.iter_mut().zip(&first.usage.groups) {
            group.watchers = watchers.get(&group_id(usage)).copied();
            group.writes_per_second = rates.next().flatten();
        }
        report.members = members.len();
        report.clients = sum_clients(&members);
        Some(report)
    }

    fn new(source: &[u8], usage: &UsageResponse) -> Self {
        let group_quota = limit(usage.group_quota);
        let group = |group: &GroupUsage| Group {
            prefix: printable_key(&group.prefix),
            is_other: group.is_other,
            keys: group.keys,
            bytes: group.bytes,
            history_bytes: group.history_bytes,
            revisions: None,
            writes_per_second: None,
            watchers: None,
            is_above_share: !group.is_other
                && group_quota.is_some_and(|share| group.bytes + group.history_bytes > share),
        };
        let prefix_quota = |prefix: &PrefixUsage| PrefixQuota {
            prefix: printable_key(&prefix.prefix),
            keys: prefix.keys,
            bytes: prefix.bytes,
            history_bytes: prefix.history_bytes,
            max_keys: limit(prefix.max_keys),
            max_bytes: limit(prefix.max_bytes),
        };
        let key = |key: &KeyUsage| Key {
            key: printable_key(&key.key),
            bytes: key.bytes,
            history_bytes: key.history_bytes,
            revisions: key.revisions,
        };
        Self {
            source: printable_key(source),
            revision: usage.header.unwrap_or_default().revision,
            size: usage.size,
            file_size: None,
            quota: limit(usage.quota),
            group_quota,
            is_group_quota_enforced: usage.is_group_quota_enforced,
            members: 0,
            groups: usage.groups.iter().map(group).collect(),
            prefix_quotas: usage.prefix_quotas.iter().map(prefix_quota).collect(),
            largest_keys: usage.largest_keys.iter().map(key).collect(),
            most_rewritten_keys: usage.most_rewritten_keys.iter().map(key).collect(),
            clients: Vec::new(),
            notes: Vec::new(),
        }
    }
}

impl Sample {
    /// Returns the ids of the cluster and of the member.
    fn ids(&self) -> (u64, u64) {
        let header = self.usage.header.unwrap_or_default();
        (header.cluster_id, header.member_id)
    }
}

fn limit(value: u64) -> Option<u64> {
    (value > 0).then_some(value)
}

type GroupId<'u> = (bool, &'u [u8]);

fn group_id(group: &GroupUsage) -> GroupId<'_> {
    (group.is_other, &group.prefix)
}

fn sum_by_group<'u>(
    members: &[&'u UsageResponse],
    figure: fn(&GroupUsage) -> u64,
) -> HashMap<GroupId<'u>, u64> {
    let mut sums = HashMap::new();
    for group in members.iter().flat_map(|usage| &usage.groups) {
        *sums.entry(group_id(group)).or_default() += figure(group);
    }
    sums
}

/// Returns the writes a second of each group of `current`. A group has none if its counter has fallen, as after a restart.
fn write_rates(previous: &Sample, current: &Sample) -> Vec<Option<f64>> {
    let before = sum_by_group(&[&previous.usage], |group| group.writes);
    let seconds = current.time.duration_since(previous.time).as_secs_f64();
    let rate = |group: &GroupUsage| {
        let before = before.get(&group_id(group)).copied().unwrap_or(0);
        Some(group.writes.checked_sub(before)? as f64 / seconds)
    };
    current.usage.groups.iter().map(rate).collect()
}

/// Returns the clients of all members, longest time first.
fn sum_clients(members: &[&UsageResponse]) -> Vec<Client> {
    let mut sums = BTreeMap::new();
    for client in members.iter().flat_map(|usage| &usage.clients) {
        let names = [&client.common_name, &client.user, &client.address];
        let sum = sums.entry((client.is_other, names)).or_insert_with(|| {
            let [common_name, user, address] = names.map(|name| printable_key(name.as_bytes()));
            Client {
                common_name,
                user,
                address,
                is_other: client.is_other,
                ..Client::default()
            }
        });
        sum.requests += client.requests;
        sum.received_bytes += client.received_bytes;
        sum.sent_bytes += client.sent_bytes;
        sum.microseconds += client.microseconds;
    }
    let mut clients: Vec<_> = sums.into_values().collect();
    clients.sort_by_key(|client| Reverse(client.microseconds));
    clients
}

#[cfg(test)]
pub(super) mod tests {
    use std::time::Duration;

    use metastore_proto::etcdserverpb::ResponseHeader;
    use metastore_proto::metastorepb::ClientUsage;
    use serde_json::json;

    use super::*;

    /// Returns the response of a member with one group, prefix quota, key and client, which all have this name.
    pub(in super::super) fn sample(member_id: u64, name: &'static str) -> Sample {
        let key = KeyUsage {
            key: name.into(),
            bytes: 2_000,
            history_bytes: 48_000,
            revisions: 25,
        };
        let usage = UsageResponse {
            header: Some(ResponseHeader {
                member_id,
                revision: 77,
                ..ResponseHeader::default()
            }),
            size: 620_480,
            quota: 1_000_000,
            group_quota: 500_000,
            groups: vec![GroupUsage {
                prefix: name.into(),
                keys: 50,
                bytes: 100_000,
                history_bytes: 500_000,
                writes: 300,
                watchers: 2,
                ..GroupUsage::default()
            }],
            prefix_quotas: vec![PrefixUsage {
                prefix: name.into(),
                keys: 50,
                bytes: 100_000,
                history_bytes: 500_000,
                max_keys: 60,
                ..PrefixUsage::default()
            }],
            largest_keys: vec![key.clone()],
            most_rewritten_keys: vec![key],
            clients: vec![ClientUsage {
                common_name: name.into(),
                address: "10.0.0.1".into(),
                requests: 9,
                received_bytes: 1_000,
                sent_bytes: 3_000,
                microseconds: 1_500_000,
                ..ClientUsage::default()
            }],
            ..UsageResponse::default()
        };
        Sample {
            url: format!("http://m{member_id}"),
            time: Instant::now(),
            usage,
        }
    }

    #[test]
    fn each_member_of_the_cluster_is_summed_once() {
        let mut samples = [1, 2, 2, 3].map(|id| sample(id, "/a/"));
        samples[1].usage.size += 1;
        samples[3].usage.header.as_mut().unwrap().cluster_id = 9;
        let key = json!({"key": "/a/", "bytes": 2_000, "history_bytes": 48_000, "revisions": 25});
        let expected = json!({
            "source": "http://m1", "revision": 77, "size": 620_480, "file_size": null, "quota": 1_000_000,
            "group_quota": 500_000, "is_group_quota_enforced": false, "members": 2,
            "groups": [{
                "prefix": "/a/", "is_other": false, "keys": 50, "bytes": 100_000, "history_bytes": 500_000,
                "revisions": null, "writes_per_second": null, "watchers": 4, "is_above_share": true,
            }],
            "prefix_quotas": [{
                "prefix": "/a/", "keys": 50, "bytes": 100_000, "history_bytes": 500_000, "max_keys": 60, "max_bytes": null,
            }],
            "largest_keys": [key], "most_rewritten_keys": [key],
            "clients": [{
                "common_name": "/a/", "user": "", "address": "10.0.0.1", "is_other": false, "requests": 18,
                "received_bytes": 2_000, "sent_bytes": 6_000, "microseconds": 3_000_000,
            }],
            "notes": ["http://m3: it belongs to another cluster"],
        });
        assert_eq!(json!(Report::of_members(&samples, &[])), expected);
    }

    #[test]
    fn writes_a_second_need_an_earlier_counter_of_the_same_member() {
        for (member, name, writes, rate) in [
            (1, "/a/", 310, Some(5.0)),
            (1, "/new/", 8, Some(4.0)),
            (1, "/a/", 7, None),
            (2, "/a/", 310, None),
        ] {
            let (previous, mut current) = (sample(1, "/a/"), sample(member, name));
            current.time = previous.time + Duration::from_secs(2);
            current.usage.groups[0].writes = writes;
            let report = Report::of_members(&[current], &[previous]).unwrap();
            assert_eq!(report.groups[0].writes_per_second, rate, "{name} {writes}");
        }
    }

    #[test]
    fn no_text_has_control_characters() {
        let name = "\x1b[2J\x7f\u{9b}\u{202e}";
        let mut sample = sample(1, name);
        sample.usage.clients[0].user = name.into();
        sample.url = name.into();
        let text = json!(Report::of_members(&[sample], &[])).to_string();
        let escaped = r"\\u{1b}[2J\\u{7f}\\u{9b}\\u{202e}";
        assert_eq!(text.matches(escaped).count(), 7, "{text}");
        assert!(text.is_ascii(), "{text}");
    }
}
