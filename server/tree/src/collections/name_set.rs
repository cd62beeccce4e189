//! The sorted names of a znode's children, as a persistent B+ tree of [`NameBlock`]s.
//!
//! A clone takes constant time, and a later change copies one block and the branches above it. The
//! set refers to no znode, so a clone that a slow client holds retains nothing but names.
//!
//! Branches store no keys. A search compares with the first name of each child.

use std::mem;
use std::sync::Arc;

use bytes::BytesMut;
use jute::Encode as _;

use crate::collections::name_block::{
    self, LIST_BYTES_MAX, NAME_BYTES_MAX, NAMES_MAX, NameBlock, common_prefix,
};
use crate::memory;

/// The most children of a branch. The first change after a clone copies that many pointers per
/// level.
const FANOUT_MAX: usize = 32;

/// A name to add to a set.
#[derive(Clone, Debug)]
pub(crate) enum Name<'a> {
    /// A name of at most [`NAME_BYTES_MAX`] bytes.
    Short(&'a [u8]),
    /// A longer name. The set shares it with the znode, and never copies it.
    Long(Arc<[u8]>),
}

impl Name<'_> {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Short(name) => name,
            Self::Long(name) => name,
        }
    }

    fn to_leaf(&self) -> Node {
        match self {
            Self::Short(name) => Node::Block(NameBlock::single(name)),
            Self::Long(name) => Node::Long(name.clone()),
        }
    }
}

#[derive(Clone, Debug, Default)]
enum Node {
    /// The root of an empty set. A branch never keeps an empty child.
    #[default]
    Empty,
    Block(NameBlock),
    Long(Arc<[u8]>),
    Branch(Arc<Vec<Node>>),
}

/// The outcome of a change to a node.
#[derive(Default)]
struct Edit {
    /// The lengths of the prefixes that the name shares with the previous and the next name, if
    /// those are in the node.
    before: Option<usize>,
    after: Option<usize>,
    /// New nodes that follow the changed one.
    siblings: Vec<Node>,
    /// Whether the node may have become small enough to merge with a neighbor.
    has_shrunk: bool,
    /// The memory of the replaced nodes that a clone shares.
    copied_bytes: u64,
}

impl Edit {
    /// Returns how many bytes of the name its neighbors contain too.
    fn shared_bytes(&self) -> usize {
        self.before.max(self.after).unwrap_or(0)
    }
}

impl Node {
    fn first(&self) -> &[u8] {
        match self {
            Self::Empty => &[],
            Self::Block(block) => block.first(),
            Self::Long(name) => name,
            Self::Branch(children) => children[0].first(),
        }
    }

    /// Returns the length of the prefix that `name` shares with the last name, if `name` is
    /// greater than that one.
    fn shared_with_last(&self, name: &[u8]) -> Option<usize> {
        match self {
            Self::Empty => Some(0),
            Self::Block(block) => Some(block.seek(name)).filter(|at| at.after.is_none())?.before,
            Self::Long(last) => (**last < *name).then(|| common_prefix(last, name)),
            Self::Branch(children) => children.last()?.shared_with_last(name),
        }
    }

    /// Returns the memory that a clone retains if this block or branch is replaced.
    #[inline]
    fn shared_bytes(&self) -> u64 {
        match self {
            Self::Block(block) => block.shared_bytes(),
            Self::Branch(children) if Arc::strong_count(children) > 1 => {
                memory::shared(size_of::<Vec<Self>>() + children.capacity() * size_of::<Self>())
            }
            Self::Empty | Self::Long(_) | Self::Branch(_) => 0,
        }
    }

    /// Applies `change` to the leaf in which `name` belongs, and rebalances the branches above it.
    fn edit(&mut self, name: &[u8], change: impl FnOnce(&mut Self) -> Edit) -> Edit {
        let shared_bytes = self.shared_bytes();
        let Self::Branch(children) = self else {
            let mut edit = change(self);
            edit.copied_bytes += shared_bytes;
            return edit;
        };
        let children = Arc::make_mut(children);
        // Sequential names belong in the last child.
        let last = children.len() - 1;
        let at = match children[last].first() <= name {
            true => last,
            false => children[..last].partition_point(|it| it.first() <= name).saturating_sub(1),
        };
        let mut edit = children[at].edit(name, change);
        edit.copied_bytes += shared_bytes;
        if edit.before.is_none() && at > 0 {
            edit.before = children[at - 1].shared_with_last(name);
        }
        if edit.after.is_none() && at < last {
            edit.after = Some(common_prefix(children[at + 1].first(), name));
        }
        if edit.has_shrunk || !edit.siblings.is_empty() {
            edit.copied_bytes += rebalance(children, at, mem::take(&mut edit.siblings));
            edit.has_shrunk = children.len() <= last;
        }
        if children.len() > FANOUT_MAX {
            edit.siblings.push(Self::Branch(Arc::new(children.split_off(children.len() / 2))));
            children.shrink_to_fit();
        } else if children.is_empty() {
            *self = Self::Empty;
        }
        edit
    }

    fn insert_in_leaf(&mut self, name: &Name<'_>) -> Edit {
        let (bytes, mut edit) = (name.bytes(), Edit::default());
        let [left, right] = match &mut *self {
            Self::Block(block) => {
                let at = block.seek(bytes);
                (edit.before, edit.after) = (at.before, at.after);
                if matches!(name, Name::Short(_)) && block.len() < NAMES_MAX {
                    *block = block.with(at, bytes);
                    return edit;
                }
                block.split(at, bytes).map(|half| half.map(Self::Block))
            }
            Self::Long(other) if **other < *bytes => {
                edit.before = Some(common_prefix(other, bytes));
                [Some(mem::take(self)), None]
            }
            Self::Long(other) => {
                edit.after = Some(common_prefix(other, bytes));
                [None, Some(mem::take(self))]
            }
            Self::Empty | Self::Branch(_) => [None, None],
        };
        let mut leaves = [left, Some(name.to_leaf()), right].into_iter().flatten();
        *self = leaves.next().unwrap_or_default();
        Edit { siblings: leaves.collect(), ..edit }
    }

    fn remove_from_leaf(&mut self, name: &[u8]) -> Edit {
        let mut edit = Edit { has_shrunk: true, ..Edit::default() };
        match mem::take(self) {
            Self::Block(block) => {
                let at = block.seek(name);
                let (rest, after) = block.without(at, name);
                (edit.before, edit.after) = (at.before, after);
                *self = rest.map_or(Self::Empty, Self::Block);
            }
            leaf => {
                assert!(leaf.first() == name, "the name is in the set");
                edit.copied_bytes = memory::of_long_name(name.len());
            }
        }
        edit
    }

    /// Returns one node with the contents of this one and of `right`, if they fit.
    fn joined(&self, right: &Self) -> Option<Self> {
        match (self, right) {
            (Self::Block(left), Self::Block(right)) if left.len() + right.len() <= NAMES_MAX => {
                Some(Self::Block(left.joined(right)))
            }
            (Self::Branch(left), Self::Branch(right)) if left.len() + right.len() <= FANOUT_MAX => {
                Some(Self::Branch(Arc::new([&left[..], &right[..]].concat())))
            }
            _ => None,
        }
    }

    fn for_each(&self, visit: &mut impl FnMut(&[u8])) {
        match self {
            Self::Empty => {}
            Self::Block(block) => block.for_each(visit),
            Self::Long(name) => visit(name),
            Self::Branch(children) => children.iter().for_each(|child| child.for_each(visit)),
        }
    }
}

/// Adds `siblings` after the changed child `at`, drops that child if it is empty, and merges the
/// neighbors that fit in one node. Nodes therefore stay half full on average. Returns the memory
/// of the merged nodes that a clone shares.
fn rebalance(children: &mut Vec<Node>, at: usize, siblings: Vec<Node>) -> u64 {
    let end = at + 1 + siblings.len();
    let mut copied_bytes = 0;
    children.splice(at + 1..at + 1, siblings);
    if matches!(children[at], Node::Empty) {
        children.remove(at);
    }
    for right in (at.max(1)..children.len().min(end + 1)).rev() {
        if let Some(joined) = children[right - 1].joined(&children[right]) {
            copied_bytes += children[right - 1].shared_bytes() + children[right].shared_bytes();
            children[right - 1] = joined;
            children.remove(right);
        }
    }
    copied_bytes
}

/// A sorted set of names.
#[derive(Clone, Debug, Default)]
pub(crate) struct NameSet {
    root: Node,
    len: usize,
    name_bytes: usize,
    /// The size of the names after prefix compression, counting at most [`NAME_BYTES_MAX`] of each.
    /// It ignores the boundaries of the blocks, so it depends only on the names.
    suffix_bytes: usize,
    copied_bytes: u64,
}

impl NameSet {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the total size of the names.
    pub(crate) const fn name_bytes(&self) -> usize {
        self.name_bytes
    }

    /// Returns an estimate of the set's memory, without the long names. The first name of each
    /// block is not compressed, and a block is at least half full on average.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let first_name_bytes = self.name_bytes.min(self.len * NAME_BYTES_MAX) / (NAMES_MAX / 2);
        (self.suffix_bytes + first_name_bytes) as u64 + self.len as u64 * memory::NAME_ENTRY_BYTES
    }

    /// Returns a running total of the memory that changes have left to clones. Its increase bounds
    /// the memory that only an older clone retains.
    pub(crate) const fn copied_bytes(&self) -> u64 {
        self.copied_bytes
    }

    pub(crate) fn first(&self) -> Option<&[u8]> {
        (self.len > 0).then(|| self.root.first())
    }

    /// Adds a name that is not in the set.
    pub(crate) fn insert(&mut self, name: &Name<'_>) {
        let bytes = name.bytes();
        let edit = self.edit(bytes, |leaf| leaf.insert_in_leaf(name));
        self.len += 1;
        self.name_bytes += bytes.len();
        self.suffix_bytes += bytes.len().min(NAME_BYTES_MAX) - edit.shared_bytes();
    }

    /// Adds names that are not in the set. The block is kept whole if it follows all other names.
    pub(crate) fn insert_block(&mut self, block: &NameBlock) {
        let Some(shared) = self.root.shared_with_last(block.first()) else {
            return block.for_each(&mut |name| self.insert(&Name::Short(name)));
        };
        if self.len == 0 {
            self.root = Node::Block(block.clone());
        } else {
            let (siblings, before) = (vec![Node::Block(block.clone())], Some(shared));
            self.edit(block.first(), |_| Edit { siblings, before, ..Edit::default() });
        }
        let mut offset = name_block::START;
        while let Some(entry) = block.entry(offset) {
            self.name_bytes += entry.shared + entry.suffix.len();
            self.suffix_bytes += entry.suffix.len();
            offset = entry.end;
        }
        self.suffix_bytes -= shared;
        self.len += block.len();
    }

    /// Removes a name that is in the set.
    pub(crate) fn remove(&mut self, name: &[u8]) {
        let edit = self.edit(name, |leaf| leaf.remove_from_leaf(name));
        self.len -= 1;
        self.name_bytes -= name.len();
        self.suffix_bytes -= name.len().min(NAME_BYTES_MAX) - edit.shared_bytes();
    }

    fn edit(&mut self, name: &[u8], change: impl FnOnce(&mut Node) -> Edit) -> Edit {
        let mut edit = self.root.edit(name, change);
        if !edit.siblings.is_empty() {
            let mut children = Vec::with_capacity(1 + edit.siblings.len());
            children.push(mem::take(&mut self.root));
            edit.copied_bytes += rebalance(&mut children, 0, mem::take(&mut edit.siblings));
            self.root = Node::Branch(Arc::new(children));
        }
        while let Node::Branch(children) = &self.root
            && let [only] = &children[..]
        {
            self.root = only.clone();
        }
        self.copied_bytes += edit.copied_bytes;
        edit
    }

    /// Passes each name to `visit`, in order.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(&[u8])) {
        self.root.for_each(&mut visit);
    }

    /// Returns a cursor before the first name. Later changes to the set do not affect it.
    pub(crate) fn cursor(&self) -> NameCursor {
        NameCursor { pending: vec![self.root.clone()], ..NameCursor::default() }
    }
}

/// Reads the names of a set in order, and releases the leaves that it has passed.
#[derive(Clone, Debug, Default)]
pub(crate) struct NameCursor {
    /// The nodes that follow `block`, last one first.
    pending: Vec<Node>,
    /// The current block, with the offset of its next entry.
    block: Option<(NameBlock, usize)>,
    name: Vec<u8>,
}

impl NameCursor {
    /// Appends the names of whole leaves to `out` as list elements, until `out` holds at least
    /// `length` bytes. It must not follow [`advance`](Self::advance), which stops inside a leaf.
    pub(crate) fn encode(&mut self, length: usize, out: &mut BytesMut) {
        debug_assert!(self.block.is_none());
        let mut list = [0; LIST_BYTES_MAX];
        while out.len() < length
            && let Some(node) = self.pending.pop()
        {
            match node {
                Node::Empty => {}
                Node::Block(block) => {
                    let size = block.encode(&mut list);
                    out.extend_from_slice(&list[..size]);
                }
                Node::Long(name) => Some(&*name).encode(out),
                Node::Branch(children) => self.pending.extend(children.iter().rev().cloned()),
            }
        }
    }

    #[inline]
    pub(crate) fn advance(&mut self) -> Option<&[u8]> {
        loop {
            if let Some((block, offset)) = &mut self.block
                && let Some(entry) = block.entry(*offset)
            {
                self.name.truncate(entry.shared);
                self.name.extend_from_slice(entry.suffix);
                *offset = entry.end;
                return Some(&self.name);
            }
            match self.pending.pop()? {
                Node::Empty => {}
                Node::Block(block) => self.block = Some((block, name_block::START)),
                Node::Long(name) => {
                    self.name = name.to_vec();
                    return Some(&self.name);
                }
                Node::Branch(children) => self.pending.extend(children.iter().rev().cloned()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::collections::name_block::BlockBuilder;

    type Model = BTreeSet<Vec<u8>>;

    /// Some names are prefixes of others, and some are around the limit of a block.
    fn name(number: usize) -> Vec<u8> {
        match number % 50 {
            0 => format!("{number}{}", "x".repeat(250 + number % 7)),
            1 => format!("{}{number}", "5".repeat(250 + number % 7)),
            _ => number.to_string(),
        }
        .into()
    }

    fn insert(set: &mut NameSet, name: &[u8]) {
        let is_long = name.len() > NAME_BYTES_MAX;
        set.insert(&if is_long { Name::Long(name.into()) } else { Name::Short(name) });
    }

    fn check(set: &NameSet, model: &Model) {
        let (mut visited, mut cursor) = (Vec::new(), set.cursor());
        set.for_each(|name| visited.push(name.to_vec()));
        assert!(visited.iter().eq(model));
        model.iter().for_each(|name| assert_eq!(cursor.advance(), Some(&name[..])));
        assert_eq!(cursor.advance(), None);
        check_encoding(set, model);
        assert_eq!(set.first(), model.first().map(Vec::as_slice));
        let shared: usize = visited.windows(2).map(|pair| common_prefix(&pair[0], &pair[1])).sum();
        let counted: usize = model.iter().map(|name| name.len().min(NAME_BYTES_MAX)).sum();
        assert_eq!(
            (set.len(), set.name_bytes(), set.suffix_bytes),
            (model.len(), model.iter().map(Vec::len).sum(), counted - shared)
        );
    }

    fn check_encoding(set: &NameSet, model: &Model) {
        let mut expected = BytesMut::new();
        model.iter().for_each(|name| Some(&name[..]).encode(&mut expected));
        let mut cursor = set.cursor();
        let mut encoded = BytesMut::new();
        while encoded.len() < expected.len() {
            let before = encoded.len();
            cursor.encode(before + 1, &mut encoded);
            assert!((1..=LIST_BYTES_MAX).contains(&(encoded.len() - before)));
        }
        cursor.encode(usize::MAX, &mut encoded);
        assert_eq!(encoded, expected);
    }

    fn leaves(node: &Node) -> usize {
        match node {
            Node::Branch(children) => children.iter().map(leaves).sum(),
            _ => 1,
        }
    }

    #[test]
    fn set_matches_a_model_and_its_clones_stay_unchanged() {
        const COUNT: usize = 20_000;
        for stride in [1, 7919, COUNT - 1] {
            let (mut set, mut model, mut clones) = (NameSet::default(), Model::new(), Vec::new());
            for step in 0..2 * COUNT {
                let name = name(step * if step < COUNT { stride } else { 4001 } % COUNT);
                if model.remove(&name) {
                    set.remove(&name);
                } else {
                    insert(&mut set, &name);
                    model.insert(name);
                }
                if step % 3001 == 0 || !(70..2 * COUNT - 70).contains(&step) {
                    clones.push((set.clone(), model.clone()));
                }
            }
            assert!(matches!(set.root, Node::Empty));
            clones.iter().for_each(|(set, model)| check(set, model));
        }
    }

    #[test]
    fn names_are_encoded_with_prefixes_of_any_length() {
        for prefix_bytes in 0..=NAME_BYTES_MAX - 2 {
            let prefix = String::from_iter(('a'..='z').cycle().take(prefix_bytes));
            let names = (0..100).map(|number| format!("{prefix}{number:02}").into_bytes());
            let model = Model::from_iter(names);
            let mut set = NameSet::default();
            model.iter().for_each(|name| insert(&mut set, name));
            check_encoding(&set, &model);
        }
    }

    #[test]
    fn blocks_can_be_added_in_any_order() {
        for stride in [1, 3, 7919] {
            let (mut set, mut builder) = (NameSet::default(), BlockBuilder::default());
            let names = (0..5000).map(|step| format!("{:05}", step * stride % 5000).into_bytes());
            for name in names.clone() {
                if !builder.accepts(&name) {
                    set.insert_block(&builder.take().unwrap());
                }
                builder.push(&name);
            }
            set.insert_block(&builder.take().unwrap());
            check(&set, &names.collect());
        }
    }

    #[test]
    fn blocks_stay_half_full_in_any_order_and_after_removals() {
        const COUNT: usize = 32_000;
        for stride in [1, 7919, COUNT - 1] {
            let mut set = NameSet::default();
            let names = (0..COUNT).map(|step| format!("{:05}", step * stride % COUNT));
            names.clone().for_each(|name| insert(&mut set, name.as_bytes()));
            assert!(leaves(&set.root) <= set.len() * 2 / NAMES_MAX, "stride {stride}");
            names.filter(|it| !it.ends_with('0')).for_each(|it| set.remove(it.as_bytes()));
            assert!(leaves(&set.root) <= set.len() * 2 / NAMES_MAX, "stride {stride}");
        }
    }
}
