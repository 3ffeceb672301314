//! Shares the table of the processes that count as the other members between tasks. The admission
//! of a caller (`peer_check/admission.rs`) changes the table. Each connection of a member watches
//! it, and is closed when another process has taken the place of its sender.

use std::collections::BTreeMap;
use std::sync::Arc;

use metastore_member_id::MemberId;
use metastore_peer::Sender;
use metastore_proto::peerpb::Process;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::table::ProcessTable;

#[derive(Default)]
pub(crate) struct Admissions {
    table: watch::Sender<ProcessTable>,
    /// One lock for each member, which is held during a call of that member's URLs.
    turns: Mutex<BTreeMap<MemberId, Arc<tokio::sync::Mutex<()>>>>,
}

impl Admissions {
    /// Returns the process that counts as a member although it has not answered at its URLs.
    pub(crate) fn stand_in(&self, member: MemberId) -> Option<Process> {
        self.table.borrow().stand_in(member).cloned()
    }

    /// Resolves when a process other than the admitted `sender` answers at its member's URLs.
    pub(crate) async fn wait_replaced(&self, sender: Sender) {
        let mut table = self.table.subscribe();
        // The sender of the channel lives in self, so the wait cannot end early.
        let _ = table.wait_for(|table| table.is_replaced(sender)).await;
    }

    /// Returns the id of the process that currently counts as `member`.
    pub(crate) fn holder(&self, member: MemberId) -> Option<u64> {
        self.table.borrow().holder(member)
    }

    pub(crate) fn was_rejected(&self, sender: Sender) -> bool {
        self.table.borrow().was_rejected(sender)
    }

    /// Records the process that has answered at the member's registered peer URLs. The connections
    /// of any other process with that member's id are then closed.
    pub(crate) fn register(&self, member: MemberId, process: u64) {
        self.table
            .send_if_modified(|table| table.register(member, process));
    }

    /// Changes the table without waking the tasks that watch it. The change must replace no
    /// process, so that no connection has to be closed.
    pub(crate) fn change<T: Default>(&self, change: impl FnOnce(&mut ProcessTable) -> T) -> T {
        let mut result = T::default();
        self.table.send_if_modified(|table| {
            result = change(table);
            false
        });
        result
    }

    /// Returns the lock that a task must hold while it calls the URLs of `member`.
    pub(crate) fn turn(&self, member: MemberId) -> Arc<tokio::sync::Mutex<()>> {
        self.turns.lock().entry(member).or_default().clone()
    }

    /// Forgets all members except `members`.
    pub(crate) fn retain(&self, members: &[MemberId]) {
        self.turns.lock().retain(|id, _| members.contains(id));
        self.change(|table| table.retain(members));
    }
}
