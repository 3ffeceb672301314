//! The model of a disk: the current data, the durable data, and the pending changes.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::content::{Change, Content};

/// A file or directory. Numbers are never reused, so that processes can continue to use a deleted file that they have
/// opened.
pub type Number = u64;
pub const ROOT: Number = 1;
/// The entries of a directory.
pub type Names = BTreeMap<OsString, Number>;

/// A change or a sync.
#[derive(Clone, Debug)]
pub enum Event {
    /// An empty file or directory is created.
    Create {
        parent: Number,
        name: OsString,
        /// The result of [`Disk::next_number`].
        number: Number,
        is_directory: bool,
    },
    Remove {
        parent: Number,
        name: OsString,
    },
    /// Each side is a directory and a name in it.
    Rename {
        from: (Number, OsString),
        to: (Number, OsString),
    },
    Write {
        number: Number,
        offset: u64,
        data: Arc<[u8]>,
    },
    /// A file is truncated, or extended with zeros.
    Resize {
        number: Number,
        /// Its new length.
        bytes: u64,
    },
    /// The content of a file becomes durable.
    SyncFile(Number),
    /// The pending changes can still be read, but will never be durable, even if a later sync succeeds.
    SyncFailed(Number),
    /// The names in a directory become durable.
    SyncDirectory(Number),
}

/// Names that are set or removed atomically.
pub(super) type Naming = Vec<(OsString, Option<Number>)>;

#[derive(Clone, Debug, Default)]
pub(super) struct Directory {
    pub(super) now: Names,
    pub(super) durable: Names,
    pub(super) pending: Vec<Naming>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct File {
    pub(super) now: Content,
    pub(super) durable: Content,
    pub(super) pending: Vec<Change>,
}

#[derive(Clone, Debug)]
pub(super) enum Node {
    Directory(Directory),
    File(File),
}

/// The whole file system.
#[derive(Clone, Debug)]
pub struct Disk {
    pub(super) nodes: HashMap<Number, Node>,
    pub(super) next: Number,
}

impl Default for Disk {
    fn default() -> Self {
        Self {
            nodes: HashMap::from([(ROOT, Node::Directory(Directory::default()))]),
            next: ROOT + 1,
        }
    }
}

impl Disk {
    /// Returns the number of the next new file or directory.
    pub fn next_number(&self) -> Number {
        self.next
    }

    /// Returns the names that processes see in a directory; none if this is no directory.
    pub fn names(&self, number: Number) -> Option<&Names> {
        Some(&self.directory(number)?.now)
    }

    fn directory(&self, number: Number) -> Option<&Directory> {
        match self.nodes.get(&number)? {
            Node::Directory(directory) => Some(directory),
            Node::File(_) => None,
        }
    }

    fn directory_mut(&mut self, number: Number) -> Option<&mut Directory> {
        match self.nodes.get_mut(&number)? {
            Node::Directory(directory) => Some(directory),
            Node::File(_) => None,
        }
    }

    /// Returns the bytes that processes see in a file; none if this is no file.
    pub fn content(&self, number: Number) -> Option<&Content> {
        match self.nodes.get(&number)? {
            Node::File(file) => Some(&file.now),
            Node::Directory(_) => None,
        }
    }

    pub fn child(&self, parent: Number, name: &OsStr) -> Option<Number> {
        self.directory(parent)?.now.get(name).copied()
    }

    /// Applies an event. Events about missing files are ignored.
    pub fn apply(&mut self, event: &Event) {
        match event {
            Event::Create {
                parent,
                name,
                number,
                is_directory,
            } => {
                let node = if *is_directory {
                    Node::Directory(Directory::default())
                } else {
                    Node::File(File::default())
                };
                self.nodes.insert(*number, node);
                self.next = self.next.max(number + 1);
                self.name(*parent, vec![(name.clone(), Some(*number))]);
            }
            Event::Remove { parent, name } => self.name(*parent, vec![(name.clone(), None)]),
            Event::Rename { from, to } => self.rename(from, to),
            Event::Write {
                number,
                offset,
                data,
            } => {
                let (offset, data) = (*offset, data.clone());
                self.change(*number, Change::Write { offset, data });
            }
            Event::Resize { number, bytes } => self.change(*number, Change::Resize(*bytes)),
            Event::SyncFile(number) => {
                if let Some(Node::File(file)) = self.nodes.get_mut(number) {
                    let pending = std::mem::take(&mut file.pending);
                    pending.iter().for_each(|change| file.durable.apply(change));
                }
            }
            Event::SyncFailed(number) => {
                if let Some(Node::File(file)) = self.nodes.get_mut(number) {
                    file.pending.clear();
                }
            }
            Event::SyncDirectory(number) => {
                if let Some(directory) = self.directory_mut(*number) {
                    directory.pending.clear();
                    directory.durable = directory.now.clone();
                }
            }
        }
    }

    fn rename(&mut self, from: &(Number, OsString), to: &(Number, OsString)) {
        let Some(number) = self.child(from.0, &from.1) else {
            return;
        };
        let (removed, added) = ((from.1.clone(), None), (to.1.clone(), Some(number)));
        if from.0 == to.0 {
            self.name(from.0, vec![removed, added]);
        } else {
            self.name(to.0, vec![added]);
            self.name(from.0, vec![removed]);
        }
    }

    fn name(&mut self, parent: Number, naming: Naming) {
        if let Some(directory) = self.directory_mut(parent) {
            set_names(&mut directory.now, &naming);
            directory.pending.push(naming);
        }
    }

    fn change(&mut self, number: Number, change: Change) {
        if let Some(Node::File(file)) = self.nodes.get_mut(&number) {
            file.now.apply(&change);
            file.pending.push(change);
        }
    }

    /// Releases the memory of files and directories that have no name, and cannot have one after a power failure.
    pub fn remove_unreachable(&mut self) {
        let (mut reachable, mut unvisited) = (HashSet::new(), vec![ROOT]);
        while let Some(number) = unvisited.pop() {
            if reachable.insert(number)
                && let Some(directory) = self.directory(number)
            {
                let pending = directory.pending.iter().flatten();
                unvisited.extend(pending.filter_map(|(_, number)| *number));
                unvisited.extend(directory.durable.values());
            }
        }
        self.nodes.retain(|number, _| reachable.contains(number));
    }

    /// Writes the current content of the disk into a directory.
    pub fn lay_out(&self, directory: &Path) -> io::Result<()> {
        self.lay_out_directory(ROOT, directory)
    }

    fn lay_out_directory(&self, number: Number, target: &Path) -> io::Result<()> {
        let Some(directory) = self.directory(number) else {
            return Ok(());
        };
        for (name, child) in &directory.now {
            let path = target.join(name);
            match self.nodes.get(child) {
                Some(Node::Directory(_)) => {
                    fs::create_dir(&path)?;
                    self.lay_out_directory(*child, &path)?;
                }
                Some(Node::File(file)) => file.now.lay_out(&fs::File::create(&path)?)?,
                None => {}
            }
        }
        Ok(())
    }

    /// Returns the size of all files.
    pub fn bytes(&self) -> u64 {
        let files = self.nodes.values().filter_map(|node| match node {
            Node::File(file) => Some(file.now.bytes()),
            Node::Directory(_) => None,
        });
        files.sum()
    }
}

pub(super) fn set_names(names: &mut Names, naming: &Naming) {
    for (name, number) in naming {
        match number {
            Some(number) => names.insert(name.clone(), *number),
            None => names.remove(name),
        };
    }
}
