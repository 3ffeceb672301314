//! The effect of a power failure on a disk.

use std::collections::HashSet;

use rand::RngExt;
use rand::rngs::StdRng;

use super::content::{Change, Content, SECTOR};
use super::disk::{Directory, Disk, File, Node, Number, ROOT, set_names};

/// The part of the unsynced changes that a power failure loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    Everything,
    /// Nothing is lost, as if only the process had been killed.
    Nothing,
    /// Older changes of a file are lost and newer ones are not.
    Older,
    /// Any part is lost, down to single sectors.
    Random,
}

impl Loss {
    pub const ALL: [Self; 4] = [Self::Everything, Self::Nothing, Self::Older, Self::Random];

    /// Returns whether the pending change at this index survives completely.
    fn keeps(self, index: usize, count: usize, random: &mut StdRng) -> bool {
        match self {
            Self::Everything => false,
            Self::Nothing => true,
            Self::Older => index * 2 >= count,
            Self::Random => random.random(),
        }
    }
}

impl Disk {
    /// Returns the disk after a power failure.
    #[must_use]
    pub fn cut(&self, loss: Loss, random: &mut StdRng) -> Self {
        let mut numbers: Vec<_> = self.nodes.keys().copied().collect();
        // The result must depend only on the seed.
        numbers.sort_unstable();
        let nodes = numbers.into_iter().map(|number| {
            let node = match &self.nodes[&number] {
                Node::Directory(directory) => {
                    Node::Directory(cut_directory(directory, loss, random))
                }
                Node::File(file) => Node::File(cut_file(file, loss, random)),
            };
            (number, node)
        });
        let mut disk = Self {
            nodes: nodes.collect(),
            next: self.next,
        };
        disk.copy_shared_nodes(ROOT, &mut HashSet::new());
        disk
    }

    /// Gives each name its own file or directory. A move between two directories can survive in both of them.
    fn copy_shared_nodes(&mut self, parent: Number, named: &mut HashSet<Number>) {
        let Some(mut names) = self.names(parent).cloned() else {
            return;
        };
        for number in names.values_mut() {
            if !named.insert(*number)
                && let Some(node) = self.nodes.get(number).cloned()
            {
                *number = self.next;
                self.next += 1;
                self.nodes.insert(*number, node);
            }
            self.copy_shared_nodes(*number, named);
        }
        let directory = Directory {
            now: names.clone(),
            durable: names,
            pending: Vec::new(),
        };
        self.nodes.insert(parent, Node::Directory(directory));
    }
}

fn cut_directory(directory: &Directory, loss: Loss, random: &mut StdRng) -> Directory {
    let mut surviving = directory.durable.clone();
    let count = directory.pending.len();
    let survivor_count = match loss {
        Loss::Everything => 0,
        Loss::Nothing => count,
        Loss::Older | Loss::Random => random.random_range(0..=count),
    };
    let survivors = directory.pending.iter().take(survivor_count);
    survivors.for_each(|naming| set_names(&mut surviving, naming));
    Directory {
        now: surviving.clone(),
        durable: surviving,
        pending: Vec::new(),
    }
}

fn cut_file(file: &File, loss: Loss, random: &mut StdRng) -> File {
    let mut surviving = file.durable.clone();
    for (index, change) in file.pending.iter().enumerate() {
        let is_complete = loss.keeps(index, file.pending.len(), random);
        match change {
            Change::Write { offset, data } if loss == Loss::Random && !is_complete => {
                tear(&mut surviving, *offset, data, random);
            }
            // A file has no holes, so a write after its end survives only if the previous growth does.
            Change::Write { offset, .. } if is_complete && *offset <= surviving.bytes() => {
                surviving.apply(change)
            }
            Change::Resize(_) if is_complete => surviving.apply(change),
            _ => {}
        }
    }
    File {
        now: surviving.clone(),
        durable: surviving,
        pending: Vec::new(),
    }
}

/// Writes some sectors of `data`: any of those within the file, and only the beginning of its growth.
fn tear(surviving: &mut Content, offset: u64, data: &[u8], random: &mut StdRng) {
    let probability = [0.0, 0.0, 0.5, 0.9][random.random_range(0..4)];
    let (mut position, mut remaining) = (offset, data);
    let mut can_grow = true;
    while !remaining.is_empty() {
        let to_sector_end = SECTOR - (position % SECTOR as u64) as usize;
        let (sector, next) = remaining.split_at(remaining.len().min(to_sector_end));
        let is_growth = position + sector.len() as u64 > surviving.bytes();
        let survives = random.random_bool(probability)
            && (!is_growth || (can_grow && position <= surviving.bytes()));
        can_grow &= survives || !is_growth;
        if survives {
            surviving.write(position, sector);
        }
        position += sector.len() as u64;
        remaining = next;
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use rand::SeedableRng;

    use super::super::disk::Event;
    use super::*;

    fn events() -> Vec<Event> {
        let name = |name: &str| OsString::from(name);
        let write = |offset, byte| Event::Write {
            number: 2,
            offset,
            data: vec![byte; 1024].into(),
        };
        vec![
            Event::Create {
                parent: ROOT,
                name: name("a.new"),
                number: 2,
                is_directory: false,
            },
            write(0, 1),
            Event::SyncFile(2),
            Event::Rename {
                from: (ROOT, name("a.new")),
                to: (ROOT, name("a")),
            },
            Event::SyncDirectory(ROOT),
            write(0, 2),
            write(1024, 3),
        ]
    }

    /// Returns the disk after the first `count` events.
    fn disk_after(count: usize) -> Disk {
        let mut disk = Disk::default();
        events()[..count].iter().for_each(|event| disk.apply(event));
        disk
    }

    /// Returns the files that are left after a power failure at that point.
    fn after(count: usize, loss: Loss) -> Vec<(OsString, Vec<u8>)> {
        let disk = disk_after(count).cut(loss, &mut StdRng::seed_from_u64(1));
        let names = disk.names(ROOT).expect("the root").iter();
        names
            .map(|(name, file)| (name.clone(), read(&disk, *file)))
            .collect()
    }

    fn read(disk: &Disk, file: Number) -> Vec<u8> {
        disk.content(file).expect("a file").read(0, 4096)
    }

    #[test]
    fn synced_bytes_survive_a_power_failure_and_others_can_be_lost() {
        assert_eq!(after(3, Loss::Everything), []);
        assert_eq!(after(4, Loss::Everything), []);
        assert_eq!(after(5, Loss::Everything), [("a".into(), vec![1; 1024])]);
        assert_eq!(after(7, Loss::Everything), [("a".into(), vec![1; 1024])]);
    }

    #[test]
    fn a_killed_process_loses_no_data() {
        let content = [vec![2; 1024], vec![3; 1024]].concat();
        assert_eq!(after(7, Loss::Nothing), [("a".into(), content)]);
    }

    #[test]
    fn a_deleted_file_is_kept_until_its_deletion_is_durable() {
        let mut disk = disk_after(7);
        let (parent, name) = (ROOT, OsString::from("a"));
        disk.apply(&Event::Remove { parent, name });
        disk.remove_unreachable();
        assert!(disk.content(2).is_some());
        disk.apply(&Event::SyncDirectory(ROOT));
        disk.remove_unreachable();
        assert!(disk.content(2).is_none());
    }

    #[test]
    fn a_move_that_survives_in_both_directories_leaves_two_files() {
        let mut disk = disk_after(5);
        disk.apply(&Event::Create {
            parent: ROOT,
            name: "folder".into(),
            number: 3,
            is_directory: true,
        });
        disk.apply(&Event::SyncDirectory(ROOT));
        let (from, to) = ((ROOT, "a".into()), (3, "a".into()));
        disk.apply(&Event::Rename { from, to });
        disk.apply(&Event::SyncDirectory(3));
        let disk = disk.cut(Loss::Everything, &mut StdRng::seed_from_u64(1));
        let [old, new] = [ROOT, 3].map(|parent| disk.child(parent, "a".as_ref()).expect("a file"));
        assert_ne!(old, new);
        assert_eq!(read(&disk, old), read(&disk, new));
    }

    #[test]
    fn the_growth_of_a_file_survives_without_holes() {
        for seed in 0..200 {
            let cut = disk_after(7).cut(Loss::Random, &mut StdRng::seed_from_u64(seed));
            let content = read(&cut, 2);
            assert!(content.len() >= 1024 && content.len().is_multiple_of(SECTOR));
            assert!(content[1024..].iter().all(|byte| *byte == 3), "seed {seed}");
        }
    }
}
