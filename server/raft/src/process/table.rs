//! Records, for each other member, which process counts as that member. Several processes can claim
//! one id if a data directory was copied. This module does no I/O.
//!
//! The process that counts is the one at the member's registered peer URLs. While none answers
//! there, a process that has called this member is accepted as a stand-in, because the member may
//! have moved, or may accept no connections.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_peer::Sender;
use metastore_proto::peerpb::Process;

/// A stand-in whose flags have the registered URLs is reported only after this time. A name server
/// often needs a moment to learn the new address of a pod.
const WARNING_DELAY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct ProcessTable {
    members: BTreeMap<MemberId, Holder>,
    /// The last process that was rejected under each member's id.
    rejected: BTreeMap<MemberId, u64>,
}

/// The process that counts as a member.
#[derive(Debug)]
enum Holder {
    /// The process has answered at the member's registered peer URLs.
    Registered { process: u64 },
    StandIn {
        process: Process,
        since: Instant,
        /// Whether the warning about this stand-in has been logged.
        is_reported: bool,
    },
}

impl ProcessTable {
    /// Returns the process that counts as a member.
    pub(crate) fn holder(&self, member: MemberId) -> Option<u64> {
        match self.members.get(&member)? {
            Holder::Registered { process } => Some(*process),
            Holder::StandIn { process, .. } => Some(process.id),
        }
    }

    /// Returns whether a process other than the sender has answered at the member's URLs, and no
    /// call has found these URLs silent since.
    pub(crate) fn is_replaced(&self, sender: Sender) -> bool {
        match self.members.get(&sender.member) {
            Some(Holder::Registered { process }) => *process != sender.process,
            Some(Holder::StandIn { .. }) | None => false,
        }
    }

    pub(crate) fn stand_in(&self, member: MemberId) -> Option<&Process> {
        match self.members.get(&member)? {
            Holder::Registered { .. } => None,
            Holder::StandIn { process, .. } => Some(process),
        }
    }

    /// Records the process that has answered at the member's URLs. Returns whether that has changed
    /// the table.
    pub(crate) fn register(&mut self, member: MemberId, process: u64) -> bool {
        if self.holder(member) == Some(process) && self.stand_in(member).is_none() {
            return false;
        }

        self.members.insert(member, Holder::Registered { process });
        true
    }

    /// Accepts a sender as a stand-in, after no process has answered at the member's URLs.
    pub(crate) fn accept_stand_in(&mut self, now: Instant, sender: Sender) {
        let mut process = Process {
            id: sender.process,
            ..Process::default()
        };
        // A Unix socket has no address.
        if let Some(source) = sender.source.filter(|source| !source.is_unspecified()) {
            process.source = source.to_string();
        }

        let holder = Holder::StandIn {
            process,
            since: now,
            is_reported: false,
        };
        self.members.insert(sender.member, holder);
    }

    /// Records that a sender was rejected. Returns false if the last rejection under its member's
    /// id was for the same process.
    pub(crate) fn record_rejection(&mut self, sender: Sender) -> bool {
        self.rejected.insert(sender.member, sender.process) != Some(sender.process)
    }

    pub(crate) fn was_rejected(&self, sender: Sender) -> bool {
        self.rejected.get(&sender.member) == Some(&sender.process)
    }

    /// Records what a sender says about itself, if it is a stand-in. Returns the stand-in exactly
    /// once, when a warning about it should be logged.
    pub(crate) fn update_stand_in(
        &mut self,
        now: Instant,
        sender: Sender,
        description: Process,
        registered_urls: &[String],
    ) -> Option<Process> {
        let Holder::StandIn {
            process,
            since,
            is_reported,
        } = self.members.get_mut(&sender.member)?
        else {
            return None;
        };
        if process.id != sender.process {
            return None;
        }
        process.peer_urls = description.peer_urls;
        process.synced = description.synced;

        let is_due =
            has_moved(&process.peer_urls, registered_urls) || now - *since >= WARNING_DELAY;
        if *is_reported || !is_due {
            return None;
        }
        *is_reported = true;
        Some(process.clone())
    }

    /// Forgets all members except `members`.
    pub(crate) fn retain(&mut self, members: &[MemberId]) {
        self.members.retain(|id, _| members.contains(id));
        self.rejected.retain(|id, _| members.contains(id));
    }
}

/// Returns whether a process has peer URLs in its flags, and none of them is registered.
pub(crate) fn has_moved(advertised: &[String], registered: &[String]) -> bool {
    !advertised.is_empty() && !advertised.iter().any(|url| registered.contains(url))
}

/// Returns where a process runs, for a message.
pub(crate) fn describe_address(process: &Process) -> String {
    let urls = process.peer_urls.join(",");
    match (urls.as_str(), process.source.as_str()) {
        ("", "") => "an unknown address".to_owned(),
        ("", address) | (address, "") => address.to_owned(),
        (urls, source) => format!("{urls} (connected from {source})"),
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::peerpb::LogId;

    use super::*;

    const MEMBER: MemberId = MemberId::new(2);

    fn sender(process: u64) -> Sender {
        Sender {
            member: MEMBER,
            process,
            source: Some([10, 0, 0, 9].into()),
        }
    }

    fn process_at(url: &str) -> Process {
        Process {
            peer_urls: vec![url.to_owned()],
            synced: Some(LogId { term: 1, index: 7 }),
            ..Process::default()
        }
    }

    #[test]
    fn only_an_answer_at_the_registered_urls_ends_the_connections_of_another_process() {
        let mut table = ProcessTable::default();
        assert!(table.register(MEMBER, 10));
        assert!(!table.register(MEMBER, 10));
        assert!(table.is_replaced(sender(11)) && !table.is_replaced(sender(10)));

        table.accept_stand_in(Instant::now(), sender(11));
        assert_eq!(table.holder(MEMBER), Some(11));
        assert!(!table.is_replaced(sender(11)) && !table.is_replaced(sender(10)));

        assert!(table.register(MEMBER, 11));
        assert!(table.is_replaced(sender(10)));
        assert_eq!(table.stand_in(MEMBER), None);

        table.retain(&[MemberId::new(3)]);
        assert_eq!(table.holder(MEMBER), None);
    }

    #[test]
    fn a_rejected_process_is_reported_once() {
        let mut table = ProcessTable::default();
        table.register(MEMBER, 10);
        let reports = [11, 11, 12].map(|process| table.record_rejection(sender(process)));
        assert_eq!(reports, [true, false, true]);
    }

    #[test]
    fn a_stand_in_is_reported_once_and_later_if_its_flags_have_the_registered_url() {
        let registered = ["http://old".to_owned()];
        let start = Instant::now();

        for (url, expected) in [
            ("http://new", [true, false, false]),
            ("http://old", [false, true, false]),
        ] {
            let mut table = ProcessTable::default();
            table.accept_stand_in(start, sender(11));
            let reports = [0, 1, 2].map(|step| {
                let now = start + WARNING_DELAY * step;
                let report = table.update_stand_in(now, sender(11), process_at(url), &registered);
                report.is_some()
            });
            assert_eq!(reports, expected, "{url}");
        }
    }

    #[test]
    fn only_the_stand_in_itself_changes_its_record() {
        let mut table = ProcessTable::default();
        let now = Instant::now();
        table.accept_stand_in(now, sender(11));
        table.update_stand_in(now, sender(11), process_at("http://new"), &[]);
        table.update_stand_in(now, sender(12), Process::default(), &[]);

        let stand_in = table.stand_in(MEMBER).unwrap();
        assert_eq!(stand_in.synced, Some(LogId { term: 1, index: 7 }));
        assert_eq!(
            describe_address(stand_in),
            "http://new (connected from 10.0.0.9)"
        );
    }
}
