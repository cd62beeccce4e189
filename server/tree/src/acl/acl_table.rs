//! Interns ACL lists. Each distinct list is stored once, and a znode holds only its number.
//!
//! Numbers are assigned in order of first use, so servers that apply the same transactions to the
//! same snapshot assign the same numbers. A list is dropped with its last znode, and its number is
//! not reused. The open list has the number -1 and no entry. Both conventions match Apache
//! ZooKeeper's snapshots.

use foldhash::quality::FixedState;
use hashbrown::HashMap;
use imbl::OrdMap;

use crate::acl::AclList;

/// The number of the open list.
pub(crate) const OPEN: i64 = -1;

static OPEN_LIST: AclList = AclList::OPEN;

#[derive(Clone, Debug)]
struct CountedAcl {
    list: AclList,
    uses: u64,
}

/// The reference-counted ACL lists in use. `lists` is a persistent map, so freezing it takes
/// constant time.
pub(crate) struct AclTable {
    lists: OrdMap<i64, CountedAcl>,
    numbers: HashMap<AclList, i64, FixedState>,
    last: i64,
    /// The memory of all lists.
    pub(crate) memory_bytes: u64,
}

/// The ACL lists of a frozen tree.
#[derive(Clone)]
pub(crate) struct FrozenAcls(OrdMap<i64, CountedAcl>);

#[inline]
fn list_of(lists: &OrdMap<i64, CountedAcl>, number: i64) -> &AclList {
    if number == OPEN {
        return &OPEN_LIST;
    }
    &lists.get(&number).expect("a list exists while a znode uses it").list
}

impl AclTable {
    pub(crate) fn new(seed: u64) -> Self {
        let numbers = HashMap::with_hasher(FixedState::with_seed(seed));
        Self { lists: OrdMap::new(), numbers, last: 0, memory_bytes: 0 }
    }

    /// Returns the list with this number.
    #[inline]
    pub(crate) fn get(&self, number: i64) -> &AclList {
        list_of(&self.lists, number)
    }

    pub(crate) fn contains(&self, number: i64) -> bool {
        number == OPEN || self.lists.contains_key(&number)
    }

    /// Whether a znode already uses this list, so that another use takes no memory.
    pub(crate) fn is_interned(&self, list: &AclList) -> bool {
        list.is_open() || self.numbers.contains_key(list)
    }

    /// Interns a list, increments its reference count, and returns its number.
    pub(crate) fn add_use(&mut self, list: AclList) -> i64 {
        if list.is_open() {
            return OPEN;
        }
        let number = if let Some(number) = self.numbers.get(&list) {
            *number
        } else {
            self.last += 1;
            self.register(self.last, list);
            self.last
        };
        self.count_use(number);
        number
    }

    /// Increments the reference count of a registered list.
    pub(crate) fn count_use(&mut self, number: i64) {
        if number != OPEN {
            let entry = self.lists.get_mut(&number);
            entry.expect("a list is registered before it is used").uses += 1;
        }
    }

    /// Decrements the reference count of a list, and drops the list when the count reaches zero.
    pub(crate) fn drop_use(&mut self, number: i64) {
        if number == OPEN {
            return;
        }
        let entry = self.lists.get_mut(&number).expect("a list exists while a znode uses it");
        entry.uses -= 1;
        if entry.uses == 0 {
            self.forget(number);
        }
    }

    /// Adds a list from a snapshot under its stored number, with a reference count of zero. Returns
    /// false if the number is already in use.
    pub(crate) fn register(&mut self, number: i64, list: AclList) -> bool {
        if self.contains(number) {
            return false;
        }
        self.last = self.last.max(number);
        self.memory_bytes += list.memory_bytes();
        self.numbers.insert(list.clone(), number);
        self.lists.insert(number, CountedAcl { list, uses: 0 });
        true
    }

    /// Drops the unreferenced lists, which an Apache ZooKeeper snapshot may contain.
    pub(crate) fn drop_unused(&mut self) {
        let unused: Vec<i64> =
            self.lists.iter().filter(|(_, entry)| entry.uses == 0).map(|(it, _)| *it).collect();
        unused.into_iter().for_each(|number| self.forget(number));
    }

    fn forget(&mut self, number: i64) {
        let entry = self.lists.remove(&number).expect("the caller passes an existing number");
        self.memory_bytes -= entry.list.memory_bytes();
        // A snapshot may hold the same list under two numbers. `numbers` maps it to the one
        // registered last.
        if self.numbers.get(&entry.list) == Some(&number) {
            self.numbers.remove(&entry.list);
        }
    }

    pub(crate) fn freeze(&self) -> FrozenAcls {
        FrozenAcls(self.lists.clone())
    }
}

impl FrozenAcls {
    /// Returns the list with this number.
    pub(crate) fn get(&self, number: i64) -> &AclList {
        list_of(&self.0, number)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the first list whose number is above `number`, or the first of all for `None`.
    pub(crate) fn next_after(&self, number: Option<i64>) -> Option<(i64, &AclList)> {
        let found = match number {
            None => self.0.get_min(),
            Some(number) => {
                let above = (std::ops::Bound::Excluded(number), std::ops::Bound::Unbounded);
                return self.0.range(above).next().map(|(number, entry)| (*number, &entry.list));
            }
        };
        found.map(|(number, entry)| (*number, &entry.list))
    }
}
