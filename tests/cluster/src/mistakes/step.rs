//! What administrators, tools and disks do. Any step can follow any other; one that is impossible does nothing.

/// The index of a machine, with its addresses, flags and data directory.
pub(crate) type Node = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Binary {
    Tested,
    /// The previous release.
    Previous,
    Etcd,
}

/// A step that replaces or reads a data directory first kills its member, unless it says otherwise.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Step {
    /// Reads from all members, writes through one that answers, preferably this one, and reads again.
    Write(Node),
    /// Writes enough to begin another segment of the log, so that the first can be purged.
    FillLog,
    Stop(Vec<Node>),
    Kill(Vec<Node>),
    /// Starts members together, with the flags of their first start. Stops another binary first.
    Start(Vec<Node>, Binary),
    /// Starts a member with `--initial-cluster-state=existing`, without adding it.
    StartAsExisting(Node),
    Empty(Node),
    EmptyWhileRunning(Node),
    /// Keeps a copy of the directory; of a running member, like a snapshot of its volume.
    KeepCopy(Node),
    RollBack(Node),
    /// Replaces only `member/` with the copy, as kubeadm does.
    RollBackMember(Node),
    CopyDirectory {
        from: Node,
        to: Node,
    },
    Swap(Node, Node),
    /// Damages a file, also while the member runs.
    Damage(Node, Damage),
    /// Removes a member, empties its directory, and adds it again.
    Replace(Node),
    Save(Node),
    /// `snapshot save --data-dir`
    SaveOffline(Node),
    /// Runs `archive-changes` for the newest snapshot until it has caught up.
    Archive,
    /// Restores the newest snapshot.
    Restore(Vec<Node>, Changes),
    /// Stops all members, and starts this one with `--force-new-cluster`.
    Force(Node),
    /// Forces a new cluster on the running member with the highest raft index.
    RecoverQuorum,
    /// `import revert`
    Revert(Vec<Node>),
    /// `import finish`, also while the member runs.
    Finish(Node),
}

/// What a restore gets of the newest change archive, which can belong to another snapshot and history.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Changes {
    None,
    All,
    /// With a flipped bit, at this many thousandths of the length.
    Damaged(usize),
    /// Until the moment before the last start of the archiver.
    UntilGap,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Damage {
    pub(crate) files: Files,
    /// Selects one of the files.
    pub(crate) choice: usize,
    pub(crate) fault: Fault,
    /// In thousandths of the written part of the file.
    pub(crate) position: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Files {
    Any,
    NewestSegment,
    /// RocksDB's tables, and the dump of the memory engine.
    Tables,
    /// Those with the name `CURRENT`.
    Current,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    FlipBit,
    ZeroSector,
    ZeroEnd,
    ZeroAll,
    Truncate,
    Delete,
}

impl Step {
    /// Returns the name of the variant.
    pub(crate) fn name(&self) -> String {
        let text = format!("{self:?}");
        text.chars().take_while(char::is_ascii_alphabetic).collect()
    }
}
