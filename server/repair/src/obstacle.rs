//! Decides whether this member may replace a damaged member now. The sender of offers asks after
//! each survey, and puts the obstacle, if there is one, into its offer. This module does no I/O.

use metastore_member_id::MemberId;
use metastore_proto::etcdserverpb::Member;
use metastore_raft::Survey;

use crate::peer_certificates::PeerCertificates;

/// Maximum number of replacements of one member by one leader in a day. The member has a lower
/// limit of its own. This one holds even if the member's disk forgets its count, and leaves room
/// for interrupted repairs.
const MAX_REPLACEMENTS: usize = 6;
/// How a message names a member that is not in the list of members, or a missing leader.
const UNKNOWN_NAME: &str = "unknown";

/// Why a member cannot be replaced now. The receiver of the offer logs the text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("another process is this member, and its files are intact")]
    Intact,
    #[error("a repair needs at least three voters")]
    TooFewVoters,
    #[error("the others are no quorum without this member; waiting for {0}")]
    NoQuorum(String),
    #[error("waiting for a leader that has --auto-repair and intact files; the leader is {0}")]
    NotLeader(String),
    #[error(
        "authentication is enabled, so a repair needs peer URLs with https and --peer-trusted-ca-file"
    )]
    NoCertificates,
    #[error("waiting until a removed member has lost its vote")]
    Removal,
    #[error("waiting until {0} has joined")]
    Joining(String),
    #[error("this member was replaced {MAX_REPLACEMENTS} times within a day; check its disk")]
    TooOften,
}

/// The cluster as this member sees it before an offer.
pub(crate) struct Situation<'a> {
    /// The id of this member.
    pub(crate) local: MemberId,
    pub(crate) leader: Option<MemberId>,
    pub(crate) members: &'a [Member],
    pub(crate) survey: &'a Survey,
    /// The new id of a member that this member has just replaced, and that may not respond yet.
    pub(crate) restarting: Option<MemberId>,
    pub(crate) is_auth_enabled: bool,
    /// Whether this member verifies the certificates of all its peers.
    pub(crate) peer_certificates: PeerCertificates,
}

/// Returns whether a member has ever run, which it shows by publishing its client URLs.
pub(crate) fn has_started(member: &Member) -> bool {
    !member.client_urls.is_empty()
}

impl Situation<'_> {
    /// Returns the term in which this member may replace `target`. `replacements` is the number of
    /// times that it has replaced that member within the last day.
    ///
    /// In the survey, the members in `intact` respond and need no repair, and those in `current`
    /// respond and keep up with the log. `leader_term` is set only if this member leads.
    pub(crate) fn check(&self, target: &Member, replacements: usize) -> Result<u64, Obstacle> {
        let survey = self.survey;
        let target_id = MemberId::new(target.id);
        if survey.intact.contains(&target_id) {
            return Err(Obstacle::Intact);
        }
        self.check_quorum(target_id)?;

        let term = match survey.leader_term {
            Some(term) if survey.intact.contains(&self.local) => term,
            Some(_) | None => return Err(Obstacle::NotLeader(self.leader_name())),
        };

        // With authentication, the new member must not get the data unless its certificate is
        // verified, which needs TLS on all its URLs.
        let is_https = |url: &String| url.starts_with("https://");
        let is_verified =
            self.peer_certificates.are_verified() && target.peer_urls.iter().all(is_https);
        if self.is_auth_enabled && !is_verified {
            return Err(Obstacle::NoCertificates);
        }

        // No other change of the members may be in progress: neither a removal, nor the joining of
        // a member that has not published its client URLs yet. Such a member counts only if it
        // responds or was just replaced, so one that never comes does not prevent repairs.
        if survey.has_removed_voter {
            return Err(Obstacle::Removal);
        }
        let is_joining = |member: &&Member| {
            let id = MemberId::new(member.id);
            let is_coming = survey.intact.contains(&id) || self.restarting == Some(id);
            is_coming && id != target_id && !has_started(member)
        };
        if let Some(member) = self.members.iter().find(is_joining) {
            return Err(Obstacle::Joining(self.name(MemberId::new(member.id))));
        }

        if replacements >= MAX_REPLACEMENTS {
            return Err(Obstacle::TooOften);
        }
        Ok(term)
    }

    /// Checks that the other voters that keep up with the log are a quorum of all voters. Such a
    /// quorum shares a member with each quorum that has included the target, so no acknowledged
    /// write is lost with the target's files.
    fn check_quorum(&self, target: MemberId) -> Result<(), Obstacle> {
        let Survey {
            voters, current, ..
        } = self.survey;
        let others = voters.iter().copied().filter(|id| *id != target);
        let (present, missing): (Vec<_>, Vec<_>) = others.partition(|id| current.contains(id));

        let quorum = voters.len() / 2 + 1;
        if present.len() + missing.len() < quorum {
            Err(Obstacle::TooFewVoters)
        } else if present.len() < quorum {
            let names: Vec<_> = missing.into_iter().map(|id| self.name(id)).collect();
            Err(Obstacle::NoQuorum(names.join(", ")))
        } else {
            Ok(())
        }
    }

    /// Returns how a message names the leader.
    fn leader_name(&self) -> String {
        match self.leader {
            Some(leader) => self.name(leader),
            None => UNKNOWN_NAME.to_owned(),
        }
    }

    /// Returns how a message names a member.
    fn name(&self, id: MemberId) -> String {
        match self.members.iter().find(|member| member.id == id.get()) {
            Some(member) if member.name.is_empty() => member.peer_urls.join(","),
            Some(member) => member.name.clone(),
            None => UNKNOWN_NAME.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Member 1 leads and wants to replace member 2. Each letter is a voter: intact, damaged,
    /// lagging, joining, or `-` for down.
    fn check(
        voters: &str,
        replacements: usize,
        change: fn(&mut Survey, &mut bool),
    ) -> Result<u64, Obstacle> {
        let ids = |letters: &str| {
            (1..)
                .zip(voters.chars())
                .filter(|(_, letter)| letters.contains(*letter))
                .map(|(id, _)| MemberId::new(id))
                .collect()
        };
        let mut survey = Survey {
            leader_term: Some(7),
            voters: ids("idlj-"),
            current: ids("idj"),
            intact: ids("ilj"),
            has_removed_voter: false,
        };
        let member = |(id, letter)| Member {
            id,
            name: format!("m{id}"),
            peer_urls: vec![format!("http://m{id}:2380")],
            client_urls: Vec::from_iter((letter != 'j').then(String::new)),
            is_learner: false,
        };
        let members: Vec<_> = (1..).zip(voters.chars()).map(member).collect();
        let mut is_auth_enabled = false;
        change(&mut survey, &mut is_auth_enabled);
        let situation = Situation {
            local: MemberId::new(1),
            leader: Some(MemberId::new(1)),
            members: &members,
            survey: &survey,
            restarting: None,
            is_auth_enabled,
            peer_certificates: PeerCertificates::Verified,
        };
        situation.check(&members[1], replacements)
    }

    #[test]
    fn the_others_must_be_a_quorum_with_an_intact_leader() {
        let no_quorum = |names: &str| Err(Obstacle::NoQuorum(names.to_owned()));
        for (voters, expected) in [
            ("i-i", Ok(7)),
            ("idd", Ok(7)),
            ("i-ii-", Ok(7)),
            ("iii", Err(Obstacle::Intact)),
            ("id", Err(Obstacle::TooFewVoters)),
            ("id-", no_quorum("m3")),
            ("idl", no_quorum("m3")),
            ("idi-", no_quorum("m4")),
            ("idi--", no_quorum("m4, m5")),
            ("ddi", Err(Obstacle::NotLeader("m1".to_owned()))),
            ("i-iij", Err(Obstacle::Joining("m5".to_owned()))),
        ] {
            assert_eq!(check(voters, 0, |_, _| {}), expected, "{voters}");
        }
    }

    #[test]
    fn other_changes_authentication_and_repetition_are_obstacles() {
        assert_eq!(
            check("i-i", 0, |survey, _| survey.has_removed_voter = true),
            Err(Obstacle::Removal)
        );
        assert_eq!(
            check("i-i", 0, |_, auth| *auth = true),
            Err(Obstacle::NoCertificates)
        );
        assert_eq!(
            check("i-i", MAX_REPLACEMENTS, |_, _| {}),
            Err(Obstacle::TooOften)
        );
    }
}
