//! The steps and motifs for the commands that show a cluster and its past, and undo a deletion.

use rand::RngExt;

use super::{Dice, Motif};
use crate::mistakes::step::Binary::{Etcd, Tested};
use crate::mistakes::step::Step::{self, *};
use crate::mistakes::step::{Backups, Changes, Endpoints, Haste, Node};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandMotif {
    Accident,
    AccidentInEtcd,
    HurriedUndelete,
    UndeleteWithoutQuorum,
    KilledBackup,
    BackupThroughRestore,
    BackupThroughForce,
    WrongCluster,
    MemberDown,
    StateAtTime,
}

impl Dice {
    /// Returns each motif with its weight, whether it follows the manual, and whether the cluster
    /// allows it.
    pub(super) fn command_motifs(&self, runs_etcd: bool) -> Vec<(Motif, usize, bool, bool)> {
        use CommandMotif::*;
        use Motif::Commands;
        if runs_etcd {
            return vec![(Commands(AccidentInEtcd), 1, true, true)];
        }
        let has_peers = self.setup.size > 1;
        vec![
            (Motif::RandomSteps, 4, false, true),
            (Commands(Accident), 2, true, true),
            (Commands(HurriedUndelete), 3, false, true),
            (Commands(UndeleteWithoutQuorum), 2, false, has_peers),
            (Commands(KilledBackup), 2, true, true),
            (Commands(BackupThroughRestore), 4, true, true),
            (Commands(BackupThroughForce), 2, true, has_peers),
            (Commands(WrongCluster), 2, false, true),
            (Commands(MemberDown), 2, true, has_peers),
            (Commands(StateAtTime), 1, true, true),
        ]
    }

    #[rustfmt::skip]
    pub(super) fn steps_with_commands(&mut self, motif: CommandMotif) -> Vec<Step> {
        use Backups::{FirstHistory, OtherCluster, Process};
        let [a, b, c] = self.roles();
        let size = self.setup.size;
        let all = || Vec::from_iter(0..size);
        let start_all = || Start(all(), Tested);
        let undelete = |backups| Undelete(backups, Haste::None);
        let save = self.pick(&[WaitForBackup, StopBackup]);
        let end_backup = self.pick(&[KillBackup, StopBackup]);

        match motif {
            CommandMotif::Accident => vec![
                ChangeKeys, DeletePrefix, ChangeKeys, save, self.look(Process),
                undelete(self.pick(&[Process, Backups::Member(a)])), StartBackup,
            ],
            CommandMotif::AccidentInEtcd => vec![
                self.status(), self.end(vec![a]), self.status(), ChangeKeys, self.pick(&[KillBackup, Write(b)]),
                Start(all(), Etcd), StartBackup, DeletePrefix, ChangeKeys, save, self.look(Process),
                Undelete(Process, self.haste()), StartBackup,
            ],
            CommandMotif::HurriedUndelete => vec![
                FillPrefix, DeletePrefix, save, Undelete(Process, self.haste()), ChangeKeys,
                Undelete(Process, self.haste()), StartBackup,
            ],
            CommandMotif::UndeleteWithoutQuorum => vec![
                DeletePrefix, save, self.end(vec![a, b]), self.status(), undelete(Process), start_all(),
                undelete(Process), StartBackup,
            ],
            CommandMotif::KilledBackup => vec![
                ChangeKeys, KillBackup, DeletePrefix, self.look(Process), StartBackup, ChangeKeys,
                self.pick(&[KillBackup, Kill(all())]), start_all(), StartBackup, save, self.look(Process),
                undelete(Process), StartBackup,
            ],
            // The second history can reach the revision of the first while no backup runs.
            CommandMotif::BackupThroughRestore => vec![
                Write(a), Save(a), self.pick(&[FillPrefix, ChangeKeys]), DeletePrefix, WaitForBackup,
                self.pick(&[end_backup, Write(b)]), self.restore(all()), start_all(), ChangeKeys, ChangeKeys,
                self.pick(&[DeletePrefix, Write(c)]), StartBackup, save, self.look(Process), self.look(FirstHistory),
                undelete(self.pick(&[FirstHistory, Process, Backups::Member(a)])), StartBackup,
            ],
            CommandMotif::BackupThroughForce => vec![
                self.end(vec![c]), ChangeKeys, DeletePrefix, self.pick(&[WaitForBackup, end_backup]), Force(c),
                Status(Endpoints::One(c)), ChangeKeys, StartBackup, save, self.look(Process),
                undelete(self.pick(&[FirstHistory, Process])), StartBackup,
            ],
            CommandMotif::WrongCluster => {
                let backups = self.pick(&[OtherCluster, Process]);
                vec![
                    DeletePrefix, ChangeKeys, BackUpOtherCluster(backups), self.look(backups), undelete(backups),
                    StartBackup, save, self.look(Process), StartBackup,
                ]
            }
            CommandMotif::MemberDown => vec![
                self.pick(&[Kill(vec![a]), Freeze(a), Empty(a), Replace(a)]), self.status(), DeletePrefix, save,
                undelete(Process), start_all(), self.status(), StartBackup,
            ],
            CommandMotif::StateAtTime => vec![
                ChangeKeys, Wait, DeletePrefix, Wait, ChangeKeys, save, ServePast(Process), StartBackup,
            ],
        }
    }

    pub(super) fn step_with_commands(&mut self) -> Step {
        let node = self.node();
        let nodes = self.nodes();
        let backups = self.pick(&[
            Backups::Process,
            Backups::FirstHistory,
            Backups::Member(node),
        ]);
        match self.random.random_range(0..30) {
            0 | 1 => self.end(nodes),
            2 => Start(nodes, Tested),
            3 => Empty(node),
            4 => KeepCopy(node),
            5 => RollBack(node),
            6 => Replace(node),
            7 => Save(node),
            8 => self.restore(nodes),
            9 => Force(node),
            10 => Wait,
            11 => Freeze(node),
            12 => self.damage_backups(node),
            13 => FillPrefix,
            14 => ChangeKeys,
            15 | 16 => DeletePrefix,
            17 => StartBackup,
            18 => WaitForBackup,
            19 => StopBackup,
            20 => KillBackup,
            21 => BackUpOtherCluster(Backups::Process),
            22..25 => self.status(),
            25..28 => self.look(backups),
            _ => Undelete(backups, self.haste()),
        }
    }

    fn status(&mut self) -> Step {
        let node = self.node();
        Status(self.pick(&[Endpoints::All, Endpoints::One(node)]))
    }

    fn look(&mut self, backups: Backups) -> Step {
        self.pick(&[ListVersions(backups), ServePast(backups)])
    }

    fn restore(&mut self, nodes: Vec<Node>) -> Step {
        let plain = Restore(nodes.clone(), Changes::None);
        self.pick(&[plain.clone(), plain, RestoreWithBump(nodes)])
    }

    fn haste(&mut self) -> Haste {
        self.pick(&[
            Haste::None,
            Haste::Twice,
            Haste::Killed,
            Haste::ClusterKilled,
        ])
    }
}
