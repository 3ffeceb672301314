//! An ordered set of key ranges that can find all ranges that contain a key. For each changed key,
//! the dispatcher of watches uses it to find the streams concerned, and each stream to find its
//! watches.
//!
//! It is a balanced (AVL) tree, ordered by start and end. Each node knows the furthest end in its
//! subtree, so a search can skip subtrees that end before the key. `insert`, `remove` and `find`
//! take O(log n). `stab`, the search for a key, takes O(log n) for each range in its result.
//!
//! Nodes are stored in a vector and refer to each other by index. The private functions that change
//! a subtree take the index of its root, and return the index of its new root.

use std::cmp::Ordering;
use std::sync::Arc;

/// The index that means "no node".
const NONE: u32 = u32::MAX;

/// A tree of ranges `[from, to)`, each with a number. If `to` is `None`, the range has no upper
/// bound.
#[derive(Debug)]
pub(crate) struct IntervalTree {
    nodes: Vec<Node>,
    /// The indexes of removed nodes, which can be used again.
    free: Vec<u32>,
    root: u32,
}

#[derive(Debug)]
struct Node {
    from: Arc<[u8]>,
    to: Option<Arc<[u8]>>,
    value: u32,
    left: u32,
    right: u32,
    height: u8,
    /// The node of this subtree with the furthest end.
    furthest: u32,
}

impl Default for IntervalTree {
    fn default() -> Self {
        Self {
            nodes: Vec::new(),
            free: Vec::new(),
            root: NONE,
        }
    }
}

impl Node {
    /// Compares a range with that of this node.
    fn position_of(&self, from: &[u8], to: Option<&[u8]>) -> Ordering {
        from.cmp(&self.from)
            .then_with(|| to.cmp(&self.to.as_deref()))
    }
}

impl IntervalTree {
    /// Adds a range, which must not be in the tree yet.
    pub(crate) fn insert(&mut self, from: Arc<[u8]>, to: Option<Arc<[u8]>>, value: u32) {
        let node = Node {
            from,
            to,
            value,
            left: NONE,
            right: NONE,
            height: 1,
            furthest: 0,
        };

        let at = match self.free.pop() {
            Some(at) => {
                self.nodes[at as usize] = node;
                at
            }
            None => {
                self.nodes.push(node);
                u32::try_from(self.nodes.len() - 1).expect("fewer ranges than 2^32")
            }
        };

        self.nodes[at as usize].furthest = at;
        self.root = self.insert_below(self.root, at);
    }

    pub(crate) fn remove(&mut self, from: &[u8], to: Option<&[u8]>) {
        let mut removed = NONE;
        self.root = self.remove_below(self.root, from, to, &mut removed);
        if removed != NONE {
            // The keys are released, because the node stays in the vector until it is used again.
            let node = &mut self.nodes[removed as usize];
            node.from = Arc::default();
            node.to = None;
            self.free.push(removed);
        }
    }

    /// Returns the number of the range with exactly these bounds.
    pub(crate) fn find(&self, from: &[u8], to: Option<&[u8]>) -> Option<u32> {
        let mut at = self.root;
        while at != NONE {
            let node = &self.nodes[at as usize];
            at = match node.position_of(from, to) {
                Ordering::Equal => return Some(node.value),
                Ordering::Less => node.left,
                Ordering::Greater => node.right,
            };
        }
        None
    }

    /// Calls `visit` with the number of each range that contains `key`.
    pub(crate) fn stab(&self, key: &[u8], visit: &mut impl FnMut(u32)) {
        self.stab_below(self.root, key, visit);
    }

    fn stab_below(&self, mut at: u32, key: &[u8], visit: &mut impl FnMut(u32)) {
        while at != NONE {
            let node = &self.nodes[at as usize];
            let furthest = &self.nodes[node.furthest as usize];
            if !ends_beyond(furthest.to.as_deref(), key) {
                return;
            }
            self.stab_below(node.left, key, visit);
            // The ranges of the right subtree start even later.
            if &*node.from > key {
                return;
            }
            if ends_beyond(node.to.as_deref(), key) {
                visit(node.value);
            }
            at = node.right;
        }
    }

    fn insert_below(&mut self, at: u32, new: u32) -> u32 {
        if at == NONE {
            return new;
        }
        let current = &self.nodes[at as usize];
        let new_node = &self.nodes[new as usize];
        if current.position_of(&new_node.from, new_node.to.as_deref()) == Ordering::Less {
            let left = self.insert_below(current.left, new);
            self.nodes[at as usize].left = left;
        } else {
            let right = self.insert_below(current.right, new);
            self.nodes[at as usize].right = right;
        }
        self.balance(at)
    }

    fn remove_below(&mut self, at: u32, from: &[u8], to: Option<&[u8]>, removed: &mut u32) -> u32 {
        if at == NONE {
            return NONE;
        }

        let node = &self.nodes[at as usize];
        let left = node.left;
        let right = node.right;
        match node.position_of(from, to) {
            Ordering::Less => {
                let left = self.remove_below(left, from, to, removed);
                self.nodes[at as usize].left = left;
            }
            Ordering::Greater => {
                let right = self.remove_below(right, from, to, removed);
                self.nodes[at as usize].right = right;
            }
            Ordering::Equal => {
                *removed = at;
                if right == NONE {
                    return left;
                }
                // The first node of the right subtree takes the place of the removed one.
                let (successor, remaining) = self.detach_first(right);
                self.nodes[successor as usize].left = left;
                self.nodes[successor as usize].right = remaining;
                return self.balance(successor);
            }
        }
        self.balance(at)
    }

    /// Removes the first node of a subtree. Returns it and the rest of the subtree.
    fn detach_first(&mut self, at: u32) -> (u32, u32) {
        let node = &self.nodes[at as usize];
        if node.left == NONE {
            return (at, node.right);
        }
        let (first, remaining) = self.detach_first(node.left);
        self.nodes[at as usize].left = remaining;
        (first, self.balance(at))
    }

    /// Rotates a subtree if the heights of its children differ by more than one.
    fn balance(&mut self, at: u32) -> u32 {
        let left = self.nodes[at as usize].left;
        let right = self.nodes[at as usize].right;

        if self.height(left) > self.height(right) + 1 {
            if self.height(self.nodes[left as usize].right)
                > self.height(self.nodes[left as usize].left)
            {
                self.nodes[at as usize].left = self.rotate_left(left);
            }
            return self.rotate_right(at);
        }

        if self.height(right) > self.height(left) + 1 {
            if self.height(self.nodes[right as usize].left)
                > self.height(self.nodes[right as usize].right)
            {
                self.nodes[at as usize].right = self.rotate_right(right);
            }
            return self.rotate_left(at);
        }

        self.update_subtree(at);
        at
    }

    fn rotate_left(&mut self, at: u32) -> u32 {
        let new_root = self.nodes[at as usize].right;
        self.nodes[at as usize].right = self.nodes[new_root as usize].left;
        self.nodes[new_root as usize].left = at;
        self.update_subtree(at);
        self.update_subtree(new_root);
        new_root
    }

    fn rotate_right(&mut self, at: u32) -> u32 {
        let new_root = self.nodes[at as usize].left;
        self.nodes[at as usize].left = self.nodes[new_root as usize].right;
        self.nodes[new_root as usize].right = at;
        self.update_subtree(at);
        self.update_subtree(new_root);
        new_root
    }

    fn height(&self, at: u32) -> u8 {
        if at == NONE {
            0
        } else {
            self.nodes[at as usize].height
        }
    }

    /// Recomputes the height and the furthest end of a node from those of its children.
    fn update_subtree(&mut self, at: u32) {
        let left = self.nodes[at as usize].left;
        let right = self.nodes[at as usize].right;
        let mut furthest = at;
        for child in [left, right] {
            if child != NONE {
                let candidate = self.nodes[child as usize].furthest;
                let best = &self.nodes[furthest as usize].to;
                let other = &self.nodes[candidate as usize].to;
                if ends_later(other.as_deref(), best.as_deref()) {
                    furthest = candidate;
                }
            }
        }

        let height = 1 + self.height(left).max(self.height(right));
        let node = &mut self.nodes[at as usize];
        node.furthest = furthest;
        node.height = height;
    }
}

/// Returns whether a range with this end can contain `key`.
fn ends_beyond(to: Option<&[u8]>, key: &[u8]) -> bool {
    to.is_none_or(|to| key < to)
}

/// Returns whether the first end is greater than the second.
fn ends_later(to: Option<&[u8]>, than: Option<&[u8]>) -> bool {
    match (to, than) {
        (_, None) => false,
        (None, Some(_)) => true,
        (Some(to), Some(than)) => to > than,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    impl IntervalTree {
        /// Checks the invariants of the whole tree and returns its height.
        fn check(&self, at: u32) -> u8 {
            if at == NONE {
                return 0;
            }
            let node = &self.nodes[at as usize];
            let (left, right) = (self.check(node.left), self.check(node.right));
            assert!(left.abs_diff(right) <= 1, "unbalanced");
            assert_eq!(node.height, 1 + left.max(right));
            let furthest = self.nodes[node.furthest as usize].to.as_deref();
            for other in [at, node.left, node.right] {
                if other != NONE {
                    assert!(!ends_later(
                        self.nodes[other as usize].to.as_deref(),
                        furthest
                    ));
                }
            }
            node.height
        }
    }

    proptest! {
        #[test]
        fn tree_matches_a_list(
            steps in prop::collection::vec((any::<bool>(), 0u8..12, 0u8..14), 1..200),
        ) {
            let mut tree = IntervalTree::default();
            let mut list: BTreeMap<(u8, Option<u8>), u32> = BTreeMap::new();
            for (number, (add, from, to)) in steps.into_iter().enumerate() {
                let to = (to < 13).then_some(to);
                let bounds = ([from], to.map(|to| [to]));
                let end = bounds.1.as_ref().map(|to| &to[..]);
                if add {
                    if list.contains_key(&(from, to)) {
                        continue;
                    }
                    list.insert((from, to), number as u32);
                    tree.insert(bounds.0[..].into(), end.map(Into::into), number as u32);
                } else {
                    list.remove(&(from, to));
                    tree.remove(&bounds.0, end);
                }
                tree.check(tree.root);
                prop_assert_eq!(tree.find(&bounds.0, end), list.get(&(from, to)).copied());
                for key in 0u8..14 {
                    let mut actual = Vec::new();
                    tree.stab(&[key], &mut |value| actual.push(value));
                    actual.sort_unstable();
                    let mut expected: Vec<_> = list
                        .iter()
                        .filter(|((from, to), _)| *from <= key && to.is_none_or(|to| key < to))
                        .map(|(_, value)| *value)
                        .collect();
                    expected.sort_unstable();
                    prop_assert_eq!(actual, expected);
                }
            }
        }
    }
}
