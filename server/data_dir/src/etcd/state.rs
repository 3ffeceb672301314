//! Decides which store in a data directory is the current one: etcd's files, or their import. The
//! start of a member and every command act on this decision. It does no I/O; `stores` reads the
//! facts.

/// What the files show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Facts {
    /// Whether `member` is a data directory of MetaStore itself, and not one of etcd.
    pub(super) is_native: bool,
    pub(super) has_import: bool,
    /// Whether the import has the file that marks a member which waits for a majority.
    pub(super) has_wait_record: bool,
    /// Whether `member` has the mark that a member creates when it starts raft on its import.
    pub(super) has_mark: bool,
    /// Whether the mark of earlier versions exists, which is beside `member`.
    pub(super) has_earlier_mark: bool,
    pub(super) has_placeholder: bool,
    /// Whether the fence in etcd's log exists.
    pub(super) has_log_fence: bool,
    /// Whether the fence beside `member` exists.
    pub(super) has_outer_fence: bool,
    pub(super) etcd: EtcdData,
}

/// The files of etcd, compared with those that were imported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum EtcdData {
    #[default]
    Missing,
    Unchanged,
    /// The database includes later log entries.
    Newer,
    /// etcdutl has written the files, and neither etcd nor the import has used them.
    Restored,
    /// The files differ in another way, as an older copy does, or there is no import to compare
    /// them with.
    Other,
    Unreadable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// There is no store.
    Empty,
    /// The store is one of MetaStore, and is not an import.
    Native,
    /// etcd's files are the only store.
    Etcd,
    /// The import equals etcd's files, and has taken no part in raft.
    Waiting,
    /// etcd's files are current: they have changed, and the import has taken no part in raft.
    Abandoned,
    /// The import has taken part in raft, and is the current store.
    Started,
    /// Each store may have writes that the other lacks.
    Diverged,
    /// etcd may have run since the import, and its files cannot be compared with it.
    Unverified { has_started: bool },
    /// The current store was an import, which has been deleted or replaced by older files.
    Lost,
}

impl Facts {
    pub(super) fn state(self) -> State {
        // An import has started if it has taken part in raft. The record of the wait alone does not
        // prove that the member still waits. A crash can leave it beside the fence in etcd's log,
        // and an earlier version that does not wait leaves it beside its mark.
        let has_started =
            !self.has_wait_record || self.has_log_fence || self.has_mark || self.has_earlier_mark;

        if self.is_native {
            State::Native
        } else if !self.has_import {
            self.state_without_import()
        } else if has_started {
            self.state_of_started_import()
        } else {
            self.state_of_unused_import()
        }
    }

    fn state_without_import(self) -> State {
        // These files show that the member has run on an import, which is gone.
        if self.has_mark || self.has_log_fence {
            return State::Lost;
        }

        // As in etcd, deleting `member` deletes the member.
        if self.etcd == EtcdData::Missing {
            return State::Empty;
        }

        // The mark of earlier versions shows a lost import, too. But it is outside `member`, so if
        // the placeholder exists, it may belong to a `member` that has been replaced since.
        if self.has_earlier_mark && !self.has_placeholder {
            return State::Lost;
        }

        // The fence beside `member` shows that an import has run here, so etcd's files are an old
        // copy. Only a restore is accepted, because a person has asked for that.
        if self.has_outer_fence && self.etcd != EtcdData::Restored {
            return State::Lost;
        }
        State::Etcd
    }

    fn state_of_started_import(self) -> State {
        match self.etcd {
            EtcdData::Missing | EtcdData::Unchanged => State::Started,
            // With the fence in its log, etcd cannot have run. So its files are damaged, or a tool
            // has copied a backup over them.
            EtcdData::Other | EtcdData::Unreadable if self.has_log_fence => State::Started,
            EtcdData::Unreadable => State::Unverified { has_started: true },
            EtcdData::Newer | EtcdData::Restored | EtcdData::Other => State::Diverged,
        }
    }

    fn state_of_unused_import(self) -> State {
        // The fence beside `member` is created only after the record of the wait is deleted. If
        // both exist, `member` was replaced by a copy from the time of the wait.
        if self.has_outer_fence {
            return State::Lost;
        }

        match self.etcd {
            EtcdData::Missing | EtcdData::Unchanged => State::Waiting,
            EtcdData::Unreadable => State::Unverified { has_started: false },
            EtcdData::Newer | EtcdData::Restored | EtcdData::Other => State::Abandoned,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::EtcdData::{Missing, Newer, Other, Restored, Unchanged, Unreadable};
    use super::State::{Abandoned, Diverged, Empty, Etcd, Lost, Native, Started, Waiting};
    use super::*;

    const USED: State = State::Unverified { has_started: true };
    const UNUSED: State = State::Unverified { has_started: false };
    const COLUMNS: [EtcdData; 6] = [Missing, Unchanged, Newer, Restored, Other, Unreadable];

    /// A pattern has the flags of [`Facts`] in their order: a letter if it is set, `-` if not, and
    /// `?` for both.
    #[rustfmt::skip]
    const TABLE: [(&[&str], [State; 6]); 8] = [
        (&["N???????"],                         [Native; 6]),
        (&["--?M????", "--?-??F?", "-IW--?-O"], [Lost; 6]),
        (&["--?-E--?"],                         [Empty, Lost, Lost, Lost, Lost, Lost]),
        (&["--?--?-O", "--?-EL-O"],             [Empty, Lost, Lost, Etcd, Lost, Lost]),
        (&["--?--?--", "--?-EL--"],             [Empty, Etcd, Etcd, Etcd, Etcd, Etcd]),
        (&["-IW--?--"],                         [Waiting, Waiting, Abandoned, Abandoned, Abandoned, UNUSED]),
        (&["-I????F?"],                         [Started, Started, Diverged, Diverged, Started, Started]),
        (&["-I-???-?", "-IWM??-?", "-IW-E?-?"], [Started, Started, Diverged, Diverged, Diverged, USED]),
    ];

    #[test]
    fn every_combination_has_the_state_of_exactly_one_row() {
        for bits in 0..=u8::MAX {
            let is_set = |position: usize| bits >> position & 1 == 1;
            let fits = |(position, sign)| sign == '?' || (sign != '-') == is_set(position);
            let matches = |pattern: &&str| pattern.char_indices().all(fits);
            let rows = TABLE.iter().filter(|row| row.0.iter().any(matches));
            let expected: Vec<_> = rows.map(|row| row.1).collect();
            let facts = Facts {
                is_native: is_set(0),
                has_import: is_set(1),
                has_wait_record: is_set(2),
                has_mark: is_set(3),
                has_earlier_mark: is_set(4),
                has_placeholder: is_set(5),
                has_log_fence: is_set(6),
                has_outer_fence: is_set(7),
                etcd: Missing,
            };
            let actual = COLUMNS.map(|etcd| Facts { etcd, ..facts }.state());
            assert_eq!(expected, [actual], "{facts:?}");
        }
    }
}
