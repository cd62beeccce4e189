//! The names of a znode's children, and the part of their paths that they share.
//!
//! In large trees, most parents have a long path and one or two children. Such a parent has a
//! *small* directory: one allocation with its own name in place of its path. Which form a directory
//! has depends only on its path and its names.

use std::iter;
use std::sync::Arc;

use crate::collections::name_block::NAME_BYTES_MAX;
use crate::collections::name_set::{Name, NameSet};
use crate::memory;
use crate::path;
use crate::znodes::descendants::Slot;

/// The most children in a small directory. Their names are not compressed, and a change copies all.
pub(crate) const SMALL_CHILDREN_MAX: usize = 4;

/// A path of up to this size is always stored whole. That takes little memory, and is faster to
/// compare.
const SHORT_PATH_BYTES: usize = 48;

/// The paths at every such level are stored whole, which bounds the directories that a lookup
/// visits.
const WHOLE_PATH_LEVELS: u8 = 8;

const SLOT_BYTES: usize = size_of::<u32>();

/// The children of a znode.
#[derive(Clone, Debug)]
pub(crate) enum Directory {
    Full(Arc<FullDirectory>),
    Small(SmallDirectory),
}

#[derive(Clone, Debug)]
pub(crate) struct FullDirectory {
    /// The part of a child's path that precedes its name.
    pub(crate) prefix: Arc<str>,
    pub(crate) names: NameSet,
}

/// The slot of the directory that lists the znode, the znode's name, and its children's names in
/// order. Each name follows its length, which takes one byte.
#[derive(Clone, Debug)]
pub(crate) struct SmallDirectory(Arc<[u8]>);

impl SmallDirectory {
    pub(crate) fn new<'a>(
        above: Slot,
        own_name: &'a [u8],
        children: impl IntoIterator<Item = &'a [u8]>,
    ) -> Self {
        let mut bytes = Vec::with_capacity(NAME_BYTES_MAX);
        bytes.extend_from_slice(&Slot::to_bytes(Some(above)));
        for name in iter::once(own_name).chain(children) {
            bytes.push(u8::try_from(name.len()).expect("a small directory has short names"));
            bytes.extend_from_slice(name);
        }
        Self(bytes.into())
    }

    /// Returns the directory that lists the znode, and the znode's name there.
    #[inline]
    pub(crate) fn place(&self) -> (Slot, &[u8]) {
        let above = self.0.first_chunk().and_then(|bytes| Slot::from_bytes(*bytes));
        above.zip(self.all_names().next()).expect("a small directory starts with its place")
    }

    #[inline]
    fn all_names(&self) -> impl Iterator<Item = &[u8]> + Clone {
        let mut rest = &self.0[SLOT_BYTES..];
        iter::from_fn(move || {
            let length = *rest.split_off_first()?;
            rest.split_off(..usize::from(length))
        })
    }

    #[inline]
    fn children(&self) -> impl Iterator<Item = &[u8]> + Clone {
        self.all_names().skip(1)
    }

    /// Returns the directory with another child, if that fits.
    pub(crate) fn with(&self, name: &Name<'_>) -> Option<Self> {
        let Name::Short(name) = *name else { return None };
        let before = self.children().take_while(|child| *child < name);
        let after = self.children().skip_while(|child| *child < name);
        let (above, own_name) = self.place();
        (self.children().count() < SMALL_CHILDREN_MAX)
            .then(|| Self::new(above, own_name, before.chain([name]).chain(after)))
    }

    pub(crate) fn without(&self, name: &[u8]) -> Self {
        let (above, own_name) = self.place();
        Self::new(above, own_name, self.children().filter(|child| *child != name))
    }
}

impl Directory {
    /// Returns the number of children.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Full(full) => full.names.len(),
            Self::Small(small) => small.children().count(),
        }
    }

    /// Returns the total size of the children's names.
    #[inline]
    pub(crate) fn name_bytes(&self) -> usize {
        match self {
            Self::Full(full) => full.names.name_bytes(),
            Self::Small(small) => small.children().map(<[u8]>::len).sum(),
        }
    }

    pub(crate) fn first(&self) -> Option<&[u8]> {
        match self {
            Self::Full(full) => full.names.first(),
            Self::Small(small) => small.children().next(),
        }
    }

    /// Passes each name to `visit`, in order.
    #[inline]
    pub(crate) fn for_each(&self, visit: impl FnMut(&[u8])) {
        match self {
            Self::Full(full) => full.names.for_each(visit),
            Self::Small(small) => small.children().for_each(visit),
        }
    }

    /// Returns the names as a set that later changes do not affect.
    pub(crate) fn names(&self) -> NameSet {
        match self {
            Self::Full(full) => full.names.clone(),
            Self::Small(small) => {
                let mut names = NameSet::default();
                small.children().for_each(|name| names.insert(&Name::Short(name)));
                names
            }
        }
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        match self {
            Self::Full(full) => memory::of_directory(full.prefix.len()) + full.names.memory_bytes(),
            Self::Small(small) => memory::of_small_directory(small.0.len()),
        }
    }

    /// Returns the memory that a frozen tree retains if this directory is replaced, apart from the
    /// names of a full one.
    pub(crate) fn shared_bytes(&self) -> u64 {
        match self {
            Self::Full(full) if Arc::strong_count(full) > 1 => {
                memory::of_directory(full.prefix.len())
            }
            Self::Small(small) if Arc::strong_count(&small.0) > 1 => memory::shared(small.0.len()),
            Self::Full(_) | Self::Small(_) => 0,
        }
    }
}

/// Returns the name of the znode `path`, if it has a small directory while its children fit in one.
pub(crate) fn small_name(path: &str) -> Option<&[u8]> {
    if path.len() <= SHORT_PATH_BYTES {
        return None;
    }
    // A sum of bytes is vectorized, and its overflow does not change the remainder.
    let level = path.bytes().fold(0_u8, |level, byte| level.wrapping_add((byte == b'/').into()));
    let name = &path.as_bytes()[path::name_offset(path::parent(path)?)..];
    (!level.is_multiple_of(WHOLE_PATH_LEVELS) && name.len() <= NAME_BYTES_MAX).then_some(name)
}
