//! The table of active alarms (etcd: `server/etcdserver/api/v3alarm`). Alarm commands of the log
//! change it, and requests read it through the `StateView`, the handle for other threads.
//!
//! A member has at most one alarm of each kind, and alarms are listed by kind and member.
//! `apply/admission.rs` defines which commands an alarm blocks.

use std::collections::BTreeSet;

use metastore_proto::etcdserverpb::{AlarmMember, AlarmType};

/// The active alarms, as pairs of the kind (an [`AlarmType`]) and the member's id.
#[derive(Debug, Default)]
pub(crate) struct Alarms {
    raised: BTreeSet<(i32, u64)>,
}

impl Alarms {
    /// Raises an alarm. Returns false if it was already active.
    pub(crate) fn raise(&mut self, kind: i32, member: u64) -> bool {
        self.raised.insert((kind, member))
    }

    /// Disarms an alarm. Returns false if it was not active.
    pub(crate) fn disarm(&mut self, kind: i32, member: u64) -> bool {
        self.raised.remove(&(kind, member))
    }

    pub(crate) fn is_raised(&self, kind: AlarmType) -> bool {
        let kind = kind as i32;
        self.raised
            .range((kind, 0)..=(kind, u64::MAX))
            .next()
            .is_some()
    }

    /// Returns the active alarms of a kind, or all of them for `NONE`.
    pub(crate) fn list(&self, kind: i32) -> Vec<AlarmMember> {
        let is_any_kind = kind == AlarmType::None as i32;
        self.raised
            .iter()
            .filter(|(raised, _)| is_any_kind || *raised == kind)
            .map(|&(alarm, member_id)| AlarmMember { member_id, alarm })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_are_raised_once_per_kind_and_member() {
        let (space, corrupt) = (AlarmType::Nospace as i32, AlarmType::Corrupt as i32);
        let mut alarms = Alarms::default();
        assert!(alarms.raise(corrupt, 1));
        assert!(alarms.raise(space, u64::MAX));
        assert!(!alarms.raise(space, u64::MAX));
        assert!(alarms.is_raised(AlarmType::Nospace) && alarms.is_raised(AlarmType::Corrupt));
        assert_eq!(alarms.list(0).len(), 2);
        assert_eq!(
            alarms.list(corrupt),
            [AlarmMember {
                member_id: 1,
                alarm: corrupt
            }]
        );
        assert!(alarms.disarm(space, u64::MAX));
        assert!(!alarms.disarm(space, u64::MAX));
        assert!(!alarms.is_raised(AlarmType::Nospace));
    }
}
