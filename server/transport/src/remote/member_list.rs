//! Recognizes a gRPC proxy by its list of members. A proxy lists itself and other proxies instead
//! of the members, and gives them no IDs.

use metastore_proto::etcdserverpb::Member;

/// What the response to a request for the members lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listed {
    /// The list is empty.
    Nothing,
    /// Every entry has an ID.
    Members,
    /// No entry has an ID.
    Proxies,
    /// Only some entries have an ID.
    MembersAndProxies,
}

impl Listed {
    pub fn of(entries: &[Member]) -> Self {
        let has_member = entries.iter().any(|entry| entry.id != 0);
        let has_proxy = entries.iter().any(|entry| entry.id == 0);

        match (has_member, has_proxy) {
            (false, false) => Self::Nothing,
            (true, false) => Self::Members,
            (false, true) => Self::Proxies,
            (true, true) => Self::MembersAndProxies,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_without_an_id_is_a_proxy() {
        let entry = |id| Member {
            id,
            ..Member::default()
        };

        assert_eq!(Listed::of(&[]), Listed::Nothing);
        assert_eq!(Listed::of(&[entry(7), entry(8)]), Listed::Members);
        assert_eq!(Listed::of(&[entry(0), entry(0)]), Listed::Proxies);
        assert_eq!(Listed::of(&[entry(7), entry(0)]), Listed::MembersAndProxies);
    }
}
