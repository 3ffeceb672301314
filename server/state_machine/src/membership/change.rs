//! The changes that administrators make to the members, with the checks of etcd
//! (`ValidateConfigurationChange` in `server/etcdserver/api/membership/cluster.go`). The state
//! machine calls these methods on a copy of the members when it applies a membership command, and
//! discards the copy if the change is rejected.

use metastore_proto::commandpb::{MemberAdd, MemberUpdate, OnlyMember};
use metastore_proto::etcdserverpb::Member;

use super::Members;
use crate::Error;

impl Members {
    pub fn learners(&self) -> usize {
        self.iter().filter(|member| member.is_learner).count()
    }

    pub(crate) fn add(&mut self, request: &MemberAdd) -> Result<(), Error> {
        let id = request.member_id;
        // As in etcd, an id that was removed is reported as not found.
        if self.is_removed(id) {
            return Err(Error::MemberNotFound);
        }
        if self.by_id.contains_key(&id) {
            return Err(Error::MemberExists);
        }
        self.check_urls(id, &request.peer_urls)?;
        let learners_max = usize::try_from(request.learners_max).unwrap_or(usize::MAX);
        if request.is_learner && self.learners() >= learners_max {
            return Err(Error::TooManyLearners);
        }

        let member = Member {
            id,
            peer_urls: request.peer_urls.clone(),
            is_learner: request.is_learner,
            ..Member::default()
        };
        self.by_id.insert(id, member);
        Ok(())
    }

    /// Removes a member. Its id is never reused.
    pub(crate) fn remove(&mut self, id: u64) -> Result<(), Error> {
        let member = self.by_id.get(&id).ok_or(Error::MemberNotFound)?;
        // The last voter cannot be removed. This is checked here although the proposer checks it
        // too, because two removals may have passed that check before either was applied.
        if !member.is_learner && !self.iter().any(|other| other.id != id && !other.is_learner) {
            return Err(Error::LastVoter);
        }
        self.by_id.remove(&id);
        self.removed.insert(id);
        Ok(())
    }

    pub(crate) fn update(&mut self, request: &MemberUpdate) -> Result<(), Error> {
        let id = request.member_id;
        if !self.by_id.contains_key(&id) {
            return Err(Error::MemberNotFound);
        }
        self.check_urls(id, &request.peer_urls)?;
        let member = self.by_id.get_mut(&id).ok_or(Error::MemberNotFound)?;
        member.peer_urls.clone_from(&request.peer_urls);
        Ok(())
    }

    pub(crate) fn promote(&mut self, id: u64) -> Result<(), Error> {
        let member = self.by_id.get_mut(&id).ok_or(Error::MemberNotFound)?;
        if !member.is_learner {
            return Err(Error::MemberNotLearner);
        }
        member.is_learner = false;
        Ok(())
    }

    /// Retains one member as the only voter, when it is forced to form a new cluster. All others
    /// count as removed. The member itself is added again if the table no longer has it.
    pub(crate) fn retain_only(&mut self, request: &OnlyMember) {
        let id = request.member_id;
        let mut member = self.by_id.remove(&id).unwrap_or_else(|| Member {
            id,
            peer_urls: request.peer_urls.clone(),
            ..Member::default()
        });
        member.is_learner = false;
        self.removed.remove(&id);
        self.removed.extend(self.by_id.keys());
        self.by_id = [(id, member)].into();
    }

    /// Rejects peer URLs that a member other than `id` already has.
    fn check_urls(&self, id: u64, peer_urls: &[String]) -> Result<(), Error> {
        let mut others = self.iter().filter(|member| member.id != id);
        if others.any(|other| other.peer_urls.iter().any(|url| peer_urls.contains(url))) {
            Err(Error::PeerUrlExists)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addition(member_id: u64, is_learner: bool) -> MemberAdd {
        MemberAdd {
            member_id,
            peer_urls: vec![format!("http://peer{member_id}:2380")],
            is_learner,
            learners_max: 1,
        }
    }

    fn three_members() -> Members {
        let mut members = Members::default();
        for id in 1..=3 {
            members.add(&addition(id, id == 3)).expect("added");
        }
        members
    }

    #[test]
    fn last_voter_cannot_be_removed() {
        let mut members = three_members();
        assert_eq!(members.remove(1), Ok(()));
        assert_eq!(members.remove(2), Err(Error::LastVoter));
        assert_eq!(members.remove(3), Ok(()), "a learner can");
    }

    #[test]
    fn member_ids_and_peer_urls_are_unique() {
        let mut members = three_members();
        assert_eq!(members.add(&addition(1, false)), Err(Error::MemberExists));
        let same_url = MemberAdd {
            peer_urls: vec!["http://new:1".into(), "http://peer2:2380".into()],
            ..addition(4, false)
        };
        assert_eq!(members.add(&same_url), Err(Error::PeerUrlExists));
        members.remove(2).expect("removed");
        assert_eq!(members.add(&addition(2, false)), Err(Error::MemberNotFound));
        assert_eq!(members.add(&same_url), Ok(()));
    }

    #[test]
    fn number_of_learners_is_limited() {
        let mut members = three_members();
        assert_eq!(members.add(&addition(4, true)), Err(Error::TooManyLearners));
        assert_eq!(members.add(&addition(4, false)), Ok(()));
        members.promote(3).expect("promoted");
        assert_eq!(members.promote(3), Err(Error::MemberNotLearner));
        assert_eq!(members.promote(9), Err(Error::MemberNotFound));
        assert_eq!(members.add(&addition(5, true)), Ok(()));
    }

    #[test]
    fn updated_peer_urls_must_be_unique() {
        let mut members = three_members();
        let mut request = MemberUpdate {
            member_id: 1,
            peer_urls: vec!["http://peer2:2380".into()],
        };
        assert_eq!(members.update(&request), Err(Error::PeerUrlExists));
        request.peer_urls = vec!["http://peer1:2380".into(), "http://new:1".into()];
        assert_eq!(members.update(&request), Ok(()));
        assert_eq!(members.get(1).expect("a member").peer_urls.len(), 2);
        request.member_id = 9;
        assert_eq!(members.update(&request), Err(Error::MemberNotFound));
    }

    #[test]
    fn retained_member_becomes_the_only_voter() {
        let mut members = three_members();
        members.remove(3).expect("removed");
        members.retain_only(&OnlyMember {
            member_id: 3,
            ..OnlyMember::default()
        });
        let remaining: Vec<_> = members
            .iter()
            .map(|member| (member.id, member.is_learner))
            .collect();
        assert_eq!(remaining, [(3, false)]);
        assert_eq!(members.removed().collect::<Vec<_>>(), [1, 2]);
    }
}
