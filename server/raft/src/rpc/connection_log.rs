//! Logs each new connection between members with the same line as etcd. The task that regularly
//! sends Hello requests to the other members calls this before and after each of its rounds.
//!
//! Scripts such as Bitnami's entry point take that line as proof that this process is still a
//! member. But the others also accept the connections of a removed member, whose vote may still
//! count. So the line is logged only after a round of Hello calls that has begun after the
//! connection.

use std::collections::BTreeSet;

use metastore_member_id::MemberId;
use metastore_peer::{NewConnection, Opener, Purpose};

/// What a round of Hello calls has shown about this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// A member has responded, and none knows of a removal.
    Member,
    /// No member has responded.
    Unknown,
    Removed,
}

/// The connections that have not been logged yet.
#[derive(Default)]
pub(super) struct ConnectionLog {
    pending: BTreeSet<NewConnection>,
}

impl ConnectionLog {
    /// Adds new connections. The caller must do this before a round.
    pub(super) fn add(&mut self, connections: Vec<NewConnection>) {
        self.pending.extend(connections);
    }

    /// Logs the connections for which the result of a round proves that this process is a member.
    pub(super) fn flush(&mut self, local_id: MemberId, standing: Standing) {
        for connection in self.take_confirmed(standing) {
            log_established(local_id, connection);
        }
    }

    fn take_confirmed(&mut self, standing: Standing) -> Vec<NewConnection> {
        let is_confirmed = |connection: &NewConnection| match standing {
            Standing::Member => true,
            // A firewall may block all calls of this member. A connection that another member has
            // opened is still proof, because the others connect only to members.
            Standing::Unknown => connection.opener == Opener::Remote,
            Standing::Removed => false,
        };
        self.pending.extract_if(.., is_confirmed).collect()
    }
}

/// Logs etcd's line. In etcd the member that opens a stream is its reader
/// (`server/etcdserver/api/rafthttp/stream.go`).
fn log_established(local_id: MemberId, connection: NewConnection) {
    let stream_type = match connection.purpose {
        Purpose::Control => "stream Message",
        Purpose::Log => "stream MsgApp v2",
    };
    tracing::info!(
        stream_reader_type = (connection.opener == Opener::Local).then_some(stream_type),
        stream_writer_type = (connection.opener == Opener::Remote).then_some(stream_type),
        local_member_id = format_args!("{local_id:x}"),
        remote_peer_id = format_args!("{:x}", connection.member),
        "established TCP streaming connection with remote peer"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_logged_once_and_only_by_a_member() {
        let [opened, accepted] = [Opener::Local, Opener::Remote].map(|opener| NewConnection {
            member: MemberId::new(2),
            purpose: Purpose::Log,
            opener,
        });
        let mut log = ConnectionLog::default();
        log.add(vec![opened, accepted]);

        assert_eq!(log.take_confirmed(Standing::Removed), []);
        assert_eq!(log.take_confirmed(Standing::Unknown), [accepted]);
        assert_eq!(log.take_confirmed(Standing::Member), [opened]);
        assert_eq!(log.take_confirmed(Standing::Member), []);
    }
}
