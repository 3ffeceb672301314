//! The report of `metastore top`. It is combined from the responses of the members, or taken from a
//! snapshot file. Rates are computed from two consecutive responses of a member.
//!
//! Guarantees that every text is printable. The names of the fields are those of the JSON output,
//! and must not change. A figure that the members or the file do not provide is `None`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Instant;

use metastore_files::printable_line;
use metastore_proto::etcdserverpb::StatusResponse;
use metastore_proto::metastorepb::{ClientUsage, GroupUsage, KeyUsage, PrefixUsage, UsageResponse};
use metastore_proto::printable_key;
use serde::Serialize;

use crate::command::member_error::MemberError;

/// The response of one member.
pub(super) struct Sample {
    pub(super) url: String,
    pub(super) time: Instant,
    pub(super) usage: UsageResponse,
    pub(super) status: Result<StatusResponse, String>,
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
    /// The share of the quota that one group may use.
    pub(super) group_quota: Option<u64>,
    pub(super) is_group_quota_enforced: bool,
    /// The number of members whose watchers and clients are summed.
    pub(super) members: usize,
    pub(super) groups: Vec<Group>,
    pub(super) prefix_quotas: Vec<PrefixQuota>,
    pub(super) largest_keys: Vec<Key>,
    pub(super) most_rewritten_keys: Vec<Key>,
    pub(super) clients: Vec<Client>,
    /// Whether any of the members has a leader.
    pub(super) has_leader: Option<bool>,
    pub(super) alarms: Option<Vec<String>>,
    /// Lines that say why an endpoint is not included, or what is wrong with a single member.
    pub(super) notes: Vec<String>,
}

#[derive(Default, Serialize)]
pub(super) struct Group {
    pub(super) prefix: String,
    /// Whether this row is the sum of the groups that are not listed separately.
    pub(super) is_other: bool,
    pub(super) keys: u64,
    /// The size of the current revisions.
    pub(super) bytes: u64,
    /// The size of the old revisions, which a compaction frees.
    pub(super) history_bytes: u64,
    /// The number of revisions that are not compacted. It is set only for a snapshot file.
    pub(super) revisions: Option<u64>,
    pub(super) writes_per_second: Option<f64>,
    pub(super) watchers: Option<u64>,
    /// Whether the current and the old revisions together exceed `Report::group_quota`.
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
    /// Whether this row is the sum of the clients that are not listed separately.
    pub(super) is_other: bool,
    pub(super) requests: u64,
    pub(super) received_bytes: u64,
    pub(super) sent_bytes: u64,
    /// The time that the client's requests have taken.
    pub(super) microseconds: u64,
    pub(super) requests_per_second: Option<f64>,
    pub(super) received_bytes_per_second: Option<f64>,
    pub(super) sent_bytes_per_second: Option<f64>,
    pub(super) microseconds_per_second: Option<f64>,
}

impl Report {
    pub(super) fn of_file(file: &Path, file_size: u64, usage: &UsageResponse) -> Self {
        let mut report = Self::new(file.as_os_str().as_bytes(), usage);
        report.file_size = Some(file_size);
        // For a file, `writes` counts the revisions that are not compacted.
        for (group, usage) in report.groups.iter_mut().zip(&usage.groups) {
            group.revisions = Some(usage.writes);
        }
        report
    }

    /// Returns a report with the sizes and keys of the first sample, and with the watchers and
    /// clients of all members. `previous` are the earlier samples, for the rates. Returns `None` if
    /// there is no sample.
    pub(super) fn of_members(samples: &[Sample], previous: &[Sample]) -> Option<Self> {
        let first = samples.first()?;
        let mut report = Self::new(first.url.as_bytes(), &first.usage);

        // Each member counts once, even if it has responded at several endpoints.
        let mut members = Vec::new();
        let mut ids = HashSet::new();
        for sample in samples {
            let (cluster, member) = sample.ids();
            if cluster != first.ids().0 {
                let url = printable_key(sample.url.as_bytes());
                let note = format!("{url}: it belongs to another cluster");
                report.notes.push(note);
            } else if ids.insert(member) {
                members.push(sample);
            }
        }

        let mut watchers = sum_watchers(&members, &first.usage);
        let rates = first
            .since(previous)
            .map(|(earlier, seconds)| write_rates(earlier, &first.usage, seconds));
        let mut rates = rates.into_iter().flatten();
        for (group, usage) in report.groups.iter_mut().zip(&first.usage.groups) {
            group.watchers = watchers.remove(&group_id(usage));
            group.writes_per_second = rates.next().flatten();
        }

        // The remaining watchers belong to groups that the first member does not list. These groups
        // are empty, and only other members have watchers for them.
        watchers.retain(|_, watchers| *watchers > 0);
        for ((is_other, prefix), watchers) in watchers {
            report.groups.push(Group {
                prefix: printable_key(prefix),
                is_other,
                watchers: Some(watchers),
                ..Group::default()
            });
        }

        report.members = members.len();
        report.clients = sum_clients(&members, previous);
        report.add_statuses(&members);
        Some(report)
    }

    /// Adds whether there is a leader, the alarms, and a note for each other error of a member.
    fn add_statuses(&mut self, members: &[&Sample]) {
        let statuses = || members.iter().flat_map(|member| &member.status);
        let has_leader = statuses().any(|status| status.leader != 0);
        let mut alarms = BTreeSet::new();
        for Sample { url, status, .. } in members {
            let mut note = |note: String| self.notes.push(printable_line(&note).into_owned());
            if let Err(error) = status {
                note(format!("leader and alarms are unknown: {error}"));
            }
            for text in status.iter().flat_map(|status| &status.errors) {
                match MemberError::parse(text) {
                    MemberError::Alarm { name, .. } => {
                        alarms.insert(printable_key(name.as_bytes()));
                    }
                    // If no member has a leader, `has_leader` says so once, without a note for
                    // each.
                    MemberError::NoLeader if !has_leader => {}
                    _ => note(format!("{url}: {text}")),
                }
            }
        }

        if statuses().next().is_some() {
            self.has_leader = Some(has_leader);
            self.alarms = Some(alarms.into_iter().collect());
        }
    }

    /// Returns the figures of one response, without rates, watchers and clients.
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
            has_leader: None,
            alarms: None,
            notes: Vec::new(),
        }
    }
}

impl Sample {
    /// Returns the earlier sample of the same member, and the seconds since then.
    fn since<'s>(&self, previous: &'s [Self]) -> Option<(&'s UsageResponse, f64)> {
        let earlier = previous.iter().find(|sample| sample.ids() == self.ids())?;
        Some((&earlier.usage, (self.time - earlier.time).as_secs_f64()))
    }

    /// Returns the ids of the cluster and of the member.
    fn ids(&self) -> (u64, u64) {
        let header = self.usage.header.unwrap_or_default();
        (header.cluster_id, header.member_id)
    }
}

/// Returns a limit from a response, in which 0 means that there is none.
fn limit(value: u64) -> Option<u64> {
    (value > 0).then_some(value)
}

/// Identifies a group by its `is_other` and its prefix.
type GroupId<'u> = (bool, &'u [u8]);

fn group_id(group: &GroupUsage) -> GroupId<'_> {
    (group.is_other, &group.prefix)
}

/// The row with the sum of the groups that a member does not list.
const OTHER: GroupId<'static> = (true, &[]);

/// Returns the watchers of each group, summed over all members. `shown` is the response whose
/// groups the report lists. If that response has put a group into its [`OTHER`] row, the watchers
/// of that group are counted in that row too.
fn sum_watchers<'u>(members: &[&'u Sample], shown: &UsageResponse) -> BTreeMap<GroupId<'u>, u64> {
    let listed: HashSet<_> = shown.groups.iter().map(group_id).collect();
    let mut sums = BTreeMap::new();
    for group in members.iter().flat_map(|member| &member.usage.groups) {
        let id = group_id(group);
        // A group that has keys and is not listed must be part of the row `OTHER`. An empty group
        // is not, and keeps its own row.
        let is_summed = group.keys > 0 && !listed.contains(&id) && listed.contains(&OTHER);
        *sums.entry(if is_summed { OTHER } else { id }).or_default() += group.watchers;
    }
    sums
}

/// Returns the increase of a counter per second. Returns `None` if the counter has fallen, as after
/// a restart.
fn rate(before: u64, now: u64, seconds: f64) -> Option<f64> {
    Some(now.checked_sub(before)? as f64 / seconds)
}

/// Returns the writes per second of each group of `current`, in the order of these groups.
fn write_rates(earlier: &UsageResponse, current: &UsageResponse, seconds: f64) -> Vec<Option<f64>> {
    let groups = earlier.groups.iter();
    let before: HashMap<_, _> = groups
        .map(|group| (group_id(group), group.writes))
        .collect();
    // A group that was not listed before is new, so it had 0 writes. But if there was a row for
    // other groups, it may have been among these, and its earlier count is unknown.
    let unlisted = (!before.contains_key(&OTHER)).then_some(0);
    let of_group = |group: &GroupUsage| {
        let before = before.get(&group_id(group)).copied().or(unlisted)?;
        rate(before, group.writes, seconds)
    };
    current.groups.iter().map(of_group).collect()
}

fn client_id(client: &ClientUsage) -> (bool, [&str; 3]) {
    (
        client.is_other,
        [&client.common_name, &client.user, &client.address],
    )
}

impl Client {
    fn new(usage: &ClientUsage) -> Self {
        let (is_other, names) = client_id(usage);
        let [common_name, user, address] = names.map(|name| printable_key(name.as_bytes()));
        Self {
            common_name,
            user,
            address,
            is_other,
            ..Self::default()
        }
    }

    /// Adds the counters of one member, and their rates if it has an earlier sample.
    fn add(&mut self, now: &ClientUsage, earlier: Option<(&ClientUsage, f64)>) {
        let add = |sum: &mut u64, rates: &mut Option<f64>, counter: fn(&ClientUsage) -> u64| {
            *sum += counter(now);
            if let Some((before, seconds)) = earlier
                && let Some(rate) = rate(counter(before), counter(now), seconds)
            {
                *rates.get_or_insert_default() += rate;
            }
        };

        add(
            &mut self.requests,
            &mut self.requests_per_second,
            |client| client.requests,
        );
        add(
            &mut self.received_bytes,
            &mut self.received_bytes_per_second,
            |client| client.received_bytes,
        );
        add(
            &mut self.sent_bytes,
            &mut self.sent_bytes_per_second,
            |client| client.sent_bytes,
        );
        add(
            &mut self.microseconds,
            &mut self.microseconds_per_second,
            |client| client.microseconds,
        );
    }
}

/// Returns the clients of all members, sorted by the time that their requests have taken, the
/// longest first. The rates are computed for each member separately, so that a member which fails
/// or returns causes no jump.
fn sum_clients(members: &[&Sample], previous: &[Sample]) -> Vec<Client> {
    let mut sums = BTreeMap::new();
    let new_client = ClientUsage::default();
    for member in members {
        let earlier = member.since(previous);
        let known = earlier.iter().flat_map(|(usage, _)| &usage.clients);
        let known: HashMap<_, _> = known.map(|client| (client_id(client), client)).collect();
        for client in &member.usage.clients {
            let id = client_id(client);
            let before = known.get(&id).copied().unwrap_or(&new_client);
            let sum = sums.entry(id).or_insert_with(|| Client::new(client));
            sum.add(client, earlier.map(|(_, seconds)| (before, seconds)));
        }
    }

    let mut clients: Vec<_> = sums.into_values().collect();
    clients.sort_by_key(|client| Reverse(client.microseconds));
    clients
}

#[cfg(test)]
pub(super) mod tests {
    use std::time::Duration;

    use metastore_proto::etcdserverpb::ResponseHeader;
    use serde_json::json;

    use super::*;

    /// Returns the response of a member with one group, prefix quota, key and client, which all
    /// have this name.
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
            status: Ok(StatusResponse {
                leader: 1,
                ..StatusResponse::default()
            }),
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
                "requests_per_second": null, "received_bytes_per_second": null, "sent_bytes_per_second": null,
                "microseconds_per_second": null,
            }],
            "has_leader": true, "alarms": [],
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

    #[test]
    fn a_member_that_restarts_or_returns_adds_nothing_to_the_rates_of_a_client() {
        let previous = [1, 2, 3].map(|id| sample(id, "/a/"));
        let mut current = [1, 2, 3, 4].map(|id| sample(id, "/a/"));
        for (at, requests) in [19, 13, 1].into_iter().enumerate() {
            current[at].time = previous[at].time + Duration::from_secs(2);
            current[at].usage.clients[0].requests = requests;
        }
        let client = &Report::of_members(&current, &previous).unwrap().clients[0];
        assert_eq!(client.requests_per_second, Some(7.0));
        assert_eq!(client.sent_bytes_per_second, Some(0.0));
    }

    #[test]
    fn watchers_of_groups_that_only_other_members_list_are_shown() {
        let mut samples = [sample(1, ""), sample(2, "/small/"), sample(3, "/empty/")];
        samples[0].usage.groups[0].is_other = true;
        samples[2].usage.groups[0].keys = 0;
        let groups = Report::of_members(&samples, &[]).unwrap().groups;
        let rows: Vec<_> = groups
            .iter()
            .map(|group| (group.prefix.as_str(), group.watchers))
            .collect();
        assert_eq!(rows, [("", Some(4)), ("/empty/", Some(2))]);
    }
}
