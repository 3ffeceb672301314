//! The ordered map of the memory engine: a copy-on-write B+tree. The engine has one tree for each
//! keyspace, and clones the trees for snapshots and flushes.
//!
//! A clone only increments one reference count, and later writes do not change it. A write copies
//! only the nodes that a clone shares. If keys are appended in ascending order, a full node is not
//! split in the middle, so the nodes stay full.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use super::leaf::{LEAF_BYTES, Leaf};
use crate::RowVisitor;

/// Maximum number of children of an inner node.
const FANOUT: usize = if cfg!(test) { 4 } else { 64 };

/// Memory of a leaf in addition to its buffers: the node, and its entry and bound in the parent.
const LEAF_OVERHEAD: usize = 128;

/// An ordered map of byte strings.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    root: Arc<Node>,
    size: Size,
}

/// The total sizes of a tree's leaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) rows: usize,
    pub(super) leaves: usize,
    /// Bytes of the live rows, as a dump stores them.
    pub(super) live: usize,
    /// Bytes of memory that the leaves have allocated.
    pub(super) allocated: usize,
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Leaf),
    Inner(Inner),
}

/// An inner node. Child `i` contains the keys from `firsts[i]` up to `firsts[i + 1]`. The first
/// child has no lower bound. All leaves have the same depth.
#[derive(Clone, Debug, Default)]
struct Inner {
    firsts: Vec<ChildBound>,
    children: Vec<Arc<Node>>,
}

/// The lower bound of a child's keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct ChildBound {
    /// The first eight bytes of the key. Most comparisons need only these.
    hint: u64,
    key: Box<[u8]>,
}

/// The new right sibling of a node that was split, and its lower bound.
type Split = Option<(ChildBound, Arc<Node>)>;

impl Default for Tree {
    fn default() -> Self {
        Self {
            root: Arc::new(Node::Leaf(Leaf::default())),
            size: Size::default(),
        }
    }
}

impl Tree {
    /// Builds a tree. The leaves must be non-empty and ordered by key.
    pub(super) fn from_leaves(leaves: Vec<Leaf>) -> Self {
        let mut size = Size::default();
        let mut level: Vec<(ChildBound, Arc<Node>)> = Vec::with_capacity(leaves.len());
        for leaf in leaves {
            size.add(&leaf);
            level.push((ChildBound::new(leaf.key(0)), Arc::new(Node::Leaf(leaf))));
        }

        while level.len() > 1 {
            let mut above = Vec::with_capacity(level.len().div_ceil(FANOUT));
            let mut below = level.into_iter().peekable();
            while let Some((first, _)) = below.peek() {
                let first = first.clone();
                let (firsts, children) = below.by_ref().take(FANOUT).unzip();
                above.push((first, Arc::new(Node::Inner(Inner { firsts, children }))));
            }
            level = above;
        }

        match level.pop() {
            Some((_, root)) => Self { root, size },
            None => Self::default(),
        }
    }

    pub(super) fn size(&self) -> Size {
        self.size
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Leaf(leaf) => return leaf.get(key),
                Node::Inner(inner) => node = &inner.children[inner.child_of(key)],
            }
        }
    }

    pub(super) fn insert(&mut self, key: &[u8], value: &[u8]) {
        if let Some((first, right)) = insert(&mut self.root, key, value, &mut self.size) {
            let left = std::mem::replace(&mut self.root, Arc::new(Node::Leaf(Leaf::default())));
            self.root = Arc::new(Node::Inner(Inner {
                firsts: vec![ChildBound::default(), first],
                children: vec![left, right],
            }));
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        if self.get(key).is_some() {
            remove(&mut self.root, key, &mut self.size);
            self.collapse_root();
        }
    }

    /// Deletes the rows with `from <= key < to`.
    pub(super) fn remove_range(&mut self, from: &[u8], to: &[u8]) {
        if from < to {
            remove_range(&mut self.root, from, to, &mut self.size);
            self.collapse_root();
        }
    }

    /// Visits the rows with `from <= key < to` in ascending order until `visit` breaks.
    pub(super) fn scan(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: RowVisitor<'_>,
    ) -> ControlFlow<()> {
        scan(&self.root, from, to, visit)
    }

    /// Visits the non-empty leaves in ascending order of their keys.
    pub(super) fn leaves<E>(&self, mut visit: impl FnMut(&Leaf) -> Result<(), E>) -> Result<(), E> {
        leaves(&self.root, &mut visit)
    }

    /// Replaces the root by its child for as long as it has only one.
    fn collapse_root(&mut self) {
        loop {
            let only_child = match &*self.root {
                Node::Inner(inner) if inner.children.len() <= 1 => inner.children.first().cloned(),
                _ => return,
            };
            self.root = only_child.unwrap_or_else(|| Arc::new(Node::Leaf(Leaf::default())));
        }
    }
}

impl Size {
    fn add(&mut self, leaf: &Leaf) {
        self.rows += leaf.rows();
        self.leaves += 1;
        self.live += leaf.live_bytes();
        self.allocated += leaf.allocated_bytes() + LEAF_OVERHEAD;
    }

    fn remove_leaf_size(&mut self, leaf: &Leaf) {
        self.rows -= leaf.rows();
        self.leaves -= 1;
        self.live -= leaf.live_bytes();
        self.allocated -= leaf.allocated_bytes() + LEAF_OVERHEAD;
    }

    /// Subtracts the size of `node` if it is a leaf. A writer calls this before it changes the
    /// leaf, and adds the new size afterwards. It cannot subtract later, because the change may
    /// copy the leaf, and a copy can need less memory than the original.
    fn subtract_leaf(&mut self, node: &Node) {
        match node {
            // The root of an empty tree is not included in the sizes.
            Node::Leaf(leaf) if self.leaves > 0 => self.remove_leaf_size(leaf),
            _ => {}
        }
    }

    /// Subtracts the sizes of all leaves below `node`.
    fn subtract_all(&mut self, node: &Node) {
        match node {
            Node::Leaf(leaf) => self.remove_leaf_size(leaf),
            Node::Inner(inner) => {
                for child in &inner.children {
                    self.subtract_all(child);
                }
            }
        }
    }
}

impl ChildBound {
    fn new(key: &[u8]) -> Self {
        Self {
            hint: hint(key),
            key: key.into(),
        }
    }
}

/// Returns a number whose order never contradicts the order of the keys.
fn hint(key: &[u8]) -> u64 {
    match key.first_chunk::<8>() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => {
            let mut padded = [0; 8];
            padded[..key.len()].copy_from_slice(key);
            u64::from_be_bytes(padded)
        }
    }
}

impl Inner {
    /// Returns the index of the child whose range contains `key`.
    fn child_of(&self, key: &[u8]) -> usize {
        let hint = hint(key);
        let is_up_to_key =
            |first: &ChildBound| first.hint < hint || (first.hint == hint && &*first.key <= key);
        // Most writes append a key, so the last child is tried first.
        match self.firsts.last() {
            Some(last) if is_up_to_key(last) => self.firsts.len() - 1,
            _ => self.firsts.partition_point(is_up_to_key).saturating_sub(1),
        }
    }

    fn remove_children(&mut self, children: Range<usize>) {
        self.firsts.drain(children.clone());
        self.children.drain(children);
    }

    /// Removes child `index` if it is empty, or merges it with a neighbour if both are small.
    fn rebalance(&mut self, index: usize, size: &mut Size) {
        if self.children[index].is_empty() {
            size.subtract_all(&self.children[index]);
            self.remove_children(index..index + 1);
            return;
        }
        if index + 1 < self.children.len() && self.merge(index, size) {
            return;
        }
        if index > 0 {
            self.merge(index - 1, size);
        }
    }

    /// Merges child `left` with the next one if together they fill at most three quarters of a
    /// node. Returns whether it has merged them.
    fn merge(&mut self, left: usize, size: &mut Size) -> bool {
        let right = left + 1;
        let fits = match (&*self.children[left], &*self.children[right]) {
            (Node::Leaf(a), Node::Leaf(b)) => a.live_bytes() + b.live_bytes() <= LEAF_BYTES * 3 / 4,
            (Node::Inner(a), Node::Inner(b)) => {
                a.children.len() + b.children.len() <= FANOUT * 3 / 4
            }
            _ => false,
        };
        if !fits {
            return false;
        }

        size.subtract_leaf(&self.children[left]);
        size.subtract_leaf(&self.children[right]);
        let moved = self.children.remove(right);
        let first = self.firsts.remove(right);

        match (Arc::make_mut(&mut self.children[left]), &*moved) {
            (Node::Leaf(a), Node::Leaf(b)) => {
                a.merge(b);
                size.add(a);
            }
            (Node::Inner(a), Node::Inner(b)) => {
                let start = a.firsts.len();
                a.firsts.extend_from_slice(&b.firsts);
                // The bound of a node's first child is not maintained. That child is no longer the
                // first one, so it gets the bound that the right node had in its parent.
                a.firsts[start] = first;
                a.children.extend_from_slice(&b.children);
            }
            _ => unreachable!("all leaves are equally deep"),
        }
        true
    }
}

impl Node {
    fn is_empty(&self) -> bool {
        match self {
            Node::Leaf(leaf) => leaf.rows() == 0,
            Node::Inner(inner) => inner.children.is_empty(),
        }
    }
}

fn insert(node: &mut Arc<Node>, key: &[u8], value: &[u8], size: &mut Size) -> Split {
    size.subtract_leaf(node);
    match Arc::make_mut(node) {
        Node::Leaf(leaf) => {
            let right = insert_into_leaf(leaf, key, value);
            size.add(leaf);
            let right = right?;
            size.add(&right);
            Some((ChildBound::new(right.key(0)), Arc::new(Node::Leaf(right))))
        }
        Node::Inner(inner) => {
            let index = inner.child_of(key);
            let (first, right) = insert(&mut inner.children[index], key, value, size)?;
            inner.firsts.insert(index + 1, first);
            inner.children.insert(index + 1, right);

            if inner.children.len() <= FANOUT {
                return None;
            }
            // If the last child was split, rows are probably being appended, so the left node stays
            // full.
            let middle = if index + 2 == inner.children.len() {
                FANOUT
            } else {
                FANOUT / 2
            };
            let right = Inner {
                firsts: inner.firsts.split_off(middle),
                children: inner.children.split_off(middle),
            };
            Some((right.firsts[0].clone(), Arc::new(Node::Inner(right))))
        }
    }
}

/// Inserts or replaces a row. If the leaf is full, it is split, and its new right sibling is
/// returned.
fn insert_into_leaf(leaf: &mut Leaf, key: &[u8], value: &[u8]) -> Option<Leaf> {
    let index = match leaf.find_to_write(key) {
        Ok(index) if leaf.row(index).1.len() == value.len() || leaf.has_room(key, value) => {
            leaf.replace(index, value);
            return None;
        }
        // The new value may not fit, so the row is removed and then inserted like a new one.
        Ok(index) => {
            leaf.remove(index..index + 1);
            index
        }
        Err(index) => index,
    };

    if leaf.has_room(key, value) {
        leaf.insert(index, key, value);
        return None;
    }

    // An appended row starts a new leaf, so that this one stays full.
    if index == leaf.rows() {
        leaf.shrink_to_fit();
        let mut right = Leaf::with_append_capacity();
        right.insert(0, key, value);
        return Some(right);
    }

    let middle = leaf.rows() / 2;
    let mut right = leaf.split_off(middle);
    if index <= middle {
        leaf.insert(index, key, value);
    } else {
        right.insert(index - middle, key, value);
    }
    Some(right)
}

fn remove(node: &mut Arc<Node>, key: &[u8], size: &mut Size) {
    size.subtract_leaf(node);
    match Arc::make_mut(node) {
        Node::Leaf(leaf) => {
            if let Ok(index) = leaf.find(key) {
                leaf.remove(index..index + 1);
            }
            size.add(leaf);
        }
        Node::Inner(inner) => {
            let index = inner.child_of(key);
            remove(&mut inner.children[index], key, size);
            inner.rebalance(index, size);
        }
    }
}

fn remove_range(node: &mut Arc<Node>, from: &[u8], to: &[u8], size: &mut Size) {
    size.subtract_leaf(node);
    match Arc::make_mut(node) {
        Node::Leaf(leaf) => {
            let bound = |key| leaf.find(key).unwrap_or_else(|index| index);
            leaf.remove(bound(from)..bound(to));
            size.add(leaf);
        }
        Node::Inner(inner) => {
            let first = inner.child_of(from);
            let last = inner.child_of(to);
            if first == last {
                remove_range(&mut inner.children[first], from, to, size);
                inner.rebalance(first, size);
                return;
            }

            // The children `first` and `last` lose some of their rows, and those between them are
            // removed as a whole. Afterwards the former `last` is at `first + 1`.
            remove_range(&mut inner.children[last], from, to, size);
            remove_range(&mut inner.children[first], from, to, size);
            for covered in &inner.children[first + 1..last] {
                size.subtract_all(covered);
            }
            inner.remove_children(first + 1..last);
            inner.rebalance(first + 1, size);
            inner.rebalance(first, size);
        }
    }
}

fn scan(node: &Node, from: &[u8], to: Option<&[u8]>, visit: RowVisitor<'_>) -> ControlFlow<()> {
    match node {
        Node::Leaf(leaf) => {
            let bound = |key| leaf.find(key).unwrap_or_else(|index| index);
            for index in bound(from)..to.map_or(leaf.rows(), bound) {
                let (key, value) = leaf.row(index);
                visit(key, value)?;
            }
        }
        Node::Inner(inner) => {
            let last = to.map_or(inner.children.len(), |to| inner.child_of(to) + 1);
            for child in inner.child_of(from)..last {
                scan(&inner.children[child], from, to, visit)?;
            }
        }
    }
    ControlFlow::Continue(())
}

fn leaves<E>(node: &Node, visit: &mut impl FnMut(&Leaf) -> Result<(), E>) -> Result<(), E> {
    match node {
        Node::Leaf(leaf) if leaf.rows() == 0 => Ok(()),
        Node::Leaf(leaf) => visit(leaf),
        Node::Inner(inner) => inner
            .children
            .iter()
            .try_for_each(|child| leaves(child, visit)),
    }
}

#[cfg(test)]
mod tests;
