//! Parses the texts in the field `errors` of a member's `Status` response, for `metastore status`
//! and `metastore top`. These commands learn the alarms in this way, because a `Status` request
//! needs no quorum, unlike a request for the list of alarms.

#[derive(Debug, PartialEq, Eq)]
pub(super) enum MemberError<'t> {
    NoLeader,
    /// An alarm of the cluster, such as `NOSPACE`, and the member for which it is raised.
    Alarm {
        name: &'t str,
        member: u64,
    },
    /// MetaStore's report of damaged files. The text ends with advice for the administrator.
    Damage(&'t str),
    Other(&'t str),
}

impl<'t> MemberError<'t> {
    pub(super) fn parse(text: &'t str) -> Self {
        if text == "etcdserver: no leader" {
            return Self::NoLeader;
        }
        if let Some(damage) = text.strip_prefix("metastore: ") {
            return Self::Damage(damage);
        }

        // An alarm is in the text format of protobuf. That format varies its spaces, and omits an
        // ID of 0.
        let field = |name| {
            let mut words = text.split_whitespace();
            words.find_map(|word| word.strip_prefix(name))
        };
        let member = field("memberID:").and_then(|id| id.parse().ok());
        match field("alarm:") {
            Some(name) if !name.is_empty() => Self::Alarm {
                name,
                member: member.unwrap_or(0),
            },
            _ => Self::Other(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_is_read_with_any_spaces() {
        let name = "NOSPACE";
        for (text, member) in [
            ("memberID:7 alarm:NOSPACE", 7),
            ("memberID:7  alarm:NOSPACE ", 7),
            ("alarm:NOSPACE", 0),
        ] {
            assert_eq!(
                MemberError::parse(text),
                MemberError::Alarm { name, member }
            );
        }
        assert_eq!(MemberError::parse("new"), MemberError::Other("new"));
    }
}
