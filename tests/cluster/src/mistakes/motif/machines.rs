//! The steps and motifs for whole machines.

use rand::RngExt;

use super::{Dice, Motif};
use crate::mistakes::step::Binary::Tested;
use crate::mistakes::step::Step::{self, *};
use crate::mistakes::step::{self, Changes, Files, Name, Node};

const HOUR_SECONDS: i64 = 3600;
const WEEK_SECONDS: i64 = 7 * 24 * HOUR_SECONDS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineMotif {
    PointInTime,
    DifferentFiles,
    SameCommandEverywhere,
    ReturnFromImage,
    SurvivorWasDown,
    FrozenMachine,
    ClockAhead,
    ClockBehind,
    CopyAfterNewDisk,
    FullDisk,
    EmptiedBesideBackups,
    ClonedMachine,
    MovedMachine,
    ReusedAddress,
    SeparateLog,
    EmptiedMinority,
}

impl Dice {
    /// Returns each motif with its weight, whether it follows the manual, and whether the cluster
    /// allows it.
    pub(super) fn machine_motifs(&self) -> Vec<(Motif, usize, bool, bool)> {
        use MachineMotif::*;
        use Motif::Machines;
        let has_peers = self.setup.size > 1;
        vec![
            (Motif::RandomSteps, 6, false, true),
            (Motif::Restarts, 1, true, true),
            (Motif::Replacement, 1, true, has_peers),
            (Motif::DamagedFile, 1, false, true),
            (Machines(PointInTime), 2, true, true),
            (Machines(DifferentFiles), 3, false, has_peers),
            (Machines(SameCommandEverywhere), 1, false, has_peers),
            (Machines(ReturnFromImage), 3, false, true),
            (Machines(SurvivorWasDown), 2, true, has_peers),
            (Machines(FrozenMachine), 1, true, has_peers),
            (Machines(ClockAhead), 2, true, true),
            (Machines(ClockBehind), 1, true, true),
            (Machines(CopyAfterNewDisk), 2, false, true),
            (Machines(FullDisk), 2, false, true),
            (
                Machines(EmptiedBesideBackups),
                2,
                false,
                self.setup.founders() == 1,
            ),
            (Machines(ClonedMachine), 3, false, has_peers),
            (Machines(MovedMachine), 2, false, true),
            (Machines(ReusedAddress), 2, false, has_peers),
            (Machines(SeparateLog), 4, false, self.setup.has_separate_log),
            (Machines(EmptiedMinority), 8, false, self.setup.has_grown),
        ]
    }

    #[rustfmt::skip]
    pub(super) fn steps_on_machines(&mut self, motif: MachineMotif) -> Vec<Step> {
        let [a, b, c] = self.roles();
        let size = self.setup.size;
        let all = || Vec::from_iter(0..size);
        let all_but_c = Vec::from_iter((0..size).filter(|node| *node != c));
        let start = |node| Start(vec![node], Tested);
        let start_all = || Start(all(), Tested);
        let stop = |node| Stop(vec![node]);
        let restore = |nodes| Restore(nodes, Changes::None);
        let save_any_time = SaveFromBackups(a, self.random.random_range(0..1000));

        match motif {
            MachineMotif::PointInTime => vec![
                Write(a), Wait, Write(b), self.end(all()), save_any_time, restore(all()), start_all(), Write(c),
            ],
            MachineMotif::DifferentFiles => vec![
                Write(a), Stop(all()), save_any_time,
                self.pick(&[restore(vec![c]), restore(vec![c]), RestoreWithBump(vec![c])]),
                SaveFromBackups(a, 999), restore(all_but_c), start_all(), Write(a), Write(c),
            ],
            MachineMotif::SameCommandEverywhere => vec![Save(a), RestoreAsSoleMembers],
            MachineMotif::ReturnFromImage => vec![
                KeepCopy(a), Write(a), Wait, Write(b), self.end(vec![a]), CopyBackups(a), RollBackMachine(a),
                start(a), self.pick(&[Write(a), Wait]), Write(a), stop(a), CopyBackups(a), CheckBackups(a),
            ],
            MachineMotif::SurvivorWasDown => vec![
                self.end(vec![c]), Write(a), Wait, Force(c), self.pick(&[Write(c), Wait]), stop(c), CheckBackups(c),
            ],
            MachineMotif::FrozenMachine => vec![Freeze(a), Write(a), stop(a), CheckBackups(a)],
            MachineMotif::ClockAhead => vec![
                self.pick(&[Write(a), stop(a)]), SetClock(a, self.pick(&[300, 2 * HOUR_SECONDS, WEEK_SECONDS])),
                start(a), Wait, SetClock(a, 0), Write(a), Wait, Write(b), stop(a), CheckBackups(a),
            ],
            MachineMotif::ClockBehind => vec![
                Write(a), Wait, Write(b), SetClock(a, self.pick(&[-6, -10, -300])), Write(a), Wait, Write(b),
                stop(a), CheckBackups(a),
            ],
            MachineMotif::CopyAfterNewDisk => vec![
                Write(a), stop(a), CopyBackups(a), NewDisk(a), start(a), Wait, Write(a), Wait, stop(a),
                CopyBackups(a), CheckBackups(a),
            ],
            MachineMotif::FullDisk => vec![self.mishap(a), start(a), self.low_disk_space(), Write(a)],
            MachineMotif::EmptiedBesideBackups => vec![
                Write(0), self.pick(&[Stop(all()), stop(0)]), Empty(0), start(0), Wait, Write(0),
                SaveFromBackups(0, 999), self.pick(&[MoveBackupsAway(0), restore(all()), Write(a)]),
                start_all(), Write(0),
            ],
            MachineMotif::ClonedMachine => vec![
                self.end(vec![a]), self.pick(&[start(a), start(a), Write(b)]), BootClone(a), Wait, self.end(vec![b]),
                start(b), Write(b), self.end(vec![c]), start(c), Write(c), start(a), Write(a),
            ],
            MachineMotif::MovedMachine => vec![
                KeepCopy(a), Move(a), Write(a), self.pick(&[Kill(all()), stop(b), Empty(a), RollBackMachine(a)]),
                start_all(), Write(a),
            ],
            MachineMotif::ReusedAddress => vec![self.other_cluster(a), Write(b), start(a), Write(a)],
            MachineMotif::SeparateLog => vec![
                KeepCopy(a), Write(a),
                self.pick(&[SaveCopy(a), MountLogLate(all()), MountLogLate(vec![a]), RollBackLog(a)]),
                start_all(), Write(a),
            ],
            MachineMotif::EmptiedMinority => vec![Kill(all()), Empty(0), Empty(1), Start(vec![0, 1], Tested)],
        }
    }

    pub(super) fn step_on_machines(&mut self) -> Step {
        let node = self.node();
        let nodes = self.nodes();
        match self.random.random_range(0..32) {
            0 => self.load(),
            1 | 2 => self.end(nodes),
            3 => Start(nodes, Tested),
            4 => Empty(node),
            5 => KeepCopy(node),
            6 => RollBack(node),
            7 => self.damage(node),
            8 => Replace(node),
            9 => Save(node),
            10 => SaveOffline(node),
            11 => Restore(nodes, Changes::None),
            12 => Force(node),
            13 => Wait,
            14 => Freeze(node),
            15 => SetClock(node, self.pick(&[-300, -10, 0, 10, 2 * HOUR_SECONDS])),
            16 => self.low_disk_space(),
            17 => NewDisk(node),
            18 => RollBackMachine(node),
            19 => RollBackLog(node),
            20 => MountLogLate(nodes),
            21 => BootClone(node),
            22 => Move(node),
            23 => self.other_cluster(node),
            24 => MoveBackupsAway(node),
            25 => CopyBackups(node),
            26 => self.damage_backups(node),
            27 => CheckBackups(node),
            28 => SaveFromBackups(node, self.random.random_range(0..1000)),
            29 => SaveCopy(node),
            30 => RestoreWithBump(nodes),
            _ => RestoreAsSoleMembers,
        }
    }

    /// Returns a step after which a backup may be the last good copy, or a harmless one.
    fn mishap(&mut self, node: Node) -> Step {
        match self.random.random_range(0..4) {
            0 => Empty(node),
            1 => self.damage(node),
            2 => self.damage_backups(node),
            _ => Write(node),
        }
    }

    /// The first amount is below the reserve of backups, and the second endangers writes.
    fn low_disk_space(&mut self) -> Step {
        LowDiskSpace(self.pick(&[480, 200]))
    }

    fn other_cluster(&mut self, node: Node) -> Step {
        FoundOtherCluster(node, self.pick(&[Name::Same, Name::Other]))
    }

    pub(super) fn damage_backups(&mut self, node: Node) -> Step {
        let damage = step::Damage {
            files: Files::Any,
            ..self.draw_damage()
        };
        DamageBackups(node, damage)
    }
}
