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
    /// Lets so much time pass that backups must tell the writes before from those after it.
    Wait,
    /// Pauses a member while the others accept writes and time passes.
    Freeze(Node),
    /// Sets how many seconds the wall clock is ahead, also while the member runs.
    SetClock(Node, i64),
    /// Leaves only this many MiB free on all machines, for a few seconds.
    LowDiskSpace(u64),
    /// Empties the data directory, the log and the backups.
    NewDisk(Node),
    /// Replaces the data directory, the log and the backups with the copy.
    RollBackMachine(Node),
    /// Replaces only the disk of `--wal-dir` with the copy.
    RollBackLog(Node),
    /// Restarts members under a supervisor, some seconds before the disks of `--wal-dir` appear.
    MountLogLate(Vec<Node>),
    /// Starts a copy of the machine at another address, beside the member if that runs.
    BootClone(Node),
    /// Gives the machine another address, with `member update`.
    Move(Node),
    /// Lets a founder of an unrelated cluster run at the address of this member for a while.
    FoundOtherCluster(Node, Name),
    MoveBackupsAway(Node),
    /// Merges the backups into their copy, like the manual's `rsync`.
    CopyBackups(Node),
    DamageBackups(Node, Damage),
    /// Restores some of the times that the backups and their copy offer.
    CheckBackups(Node),
    /// `snapshot save --backup-dir`, for the offered time at this many thousandths of all.
    SaveFromBackups(Node, usize),
    /// `snapshot save --data-dir` on the copy of the directory.
    SaveCopy(Node),
    /// Restores the newest snapshot with a raised revision.
    RestoreWithBump(Vec<Node>),
    /// Restores the newest snapshot on two machines with the same flags, and tries both out.
    RestoreAsSoleMembers,
    /// `metastore status`
    Status(Endpoints),
    /// Puts all keys that can be undeleted, some with a lease.
    FillPrefix,
    /// Puts or deletes a few of them.
    ChangeKeys,
    /// Deletes all of them, and a key beside their prefix.
    DeletePrefix,
    /// Starts `metastore backup` for all members, unless it runs.
    StartBackup,
    /// Waits until that process has archived the last change.
    WaitForBackup,
    StopBackup,
    KillBackup,
    /// Runs `metastore backup` for an unrelated cluster, into this directory.
    BackUpOtherCluster(Backups),
    /// `metastore history --key`
    ListVersions(Backups),
    /// `metastore history --deleted`, and then `snapshot serve` for a revision and for a time.
    ServePast(Backups),
    /// `metastore history --deleted`, and then `undelete` with a revision that it prints.
    Undelete(Backups, Haste),
}

/// The members that a command is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Endpoints {
    All,
    One(Node),
}

/// The directory from which a command reads the past.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Backups {
    /// That of `metastore backup`.
    Process,
    /// The same with `--history=1`, which after a restore is the abandoned one.
    FirstHistory,
    /// The `--backup-dir` of a member.
    Member(Node),
    OtherCluster,
}

/// How `undelete` is run. After a kill it is run again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Haste {
    /// First without `--yes`.
    None,
    /// In two processes at once.
    Twice,
    /// It is killed after its first key.
    Killed,
    /// All members are killed after its first key, and then started again.
    ClusterKilled,
}

/// The name of a process, compared with that of the member whose address it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Name {
    Same,
    Other,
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
