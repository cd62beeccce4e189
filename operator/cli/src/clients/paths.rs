//! Groups paths at the depth where the load is.
//!
//! Load on one znode gets its own path. Load that is spread over many znodes gets their common
//! ancestor, as `/jobs/*`.

use std::collections::BTreeMap;

use tree::path::parent;

/// The share of the total load that a path needs for a group of its own.
pub(super) const SHARE_MIN: f64 = 0.02;

/// The share that a path needs too, of the nearest subtree that has other load.
const SHARE_OF_PARENT_MIN: f64 = 0.25;

/// The samples that such a path needs too. Fewer may have been chosen by chance.
const SAMPLES_MIN: usize = 3;

/// The share of a group that one znode needs to give it its path, although others are below it.
const OWN_SHARE_MIN: f64 = 0.75;

/// The length of a sequence number.
const SEQUENCE_DIGITS: usize = 10;

/// Replaces each sequence number with `#`.
pub(super) fn fold(path: &str) -> String {
    let folded = path.split('/').map(|name| {
        let digits = name.bytes().rev().take_while(u8::is_ascii_digit).count();
        match digits >= SEQUENCE_DIGITS {
            true => format!("{}#", &name[..name.len() - SEQUENCE_DIGITS]),
            false => name.to_owned(),
        }
    });
    Vec::from_iter(folded).join("/")
}

pub(super) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(parent(path), |path| parent(path))
}

/// Returns the label of each group, and the indexes of its `samples`, which are paths with loads.
pub(super) fn group(samples: &[(&str, f64)]) -> Vec<(String, Vec<usize>)> {
    // A child is longer than its parent, so the last entry has no descendant left.
    let mut open: BTreeMap<(usize, &str), Vec<usize>> = BTreeMap::new();
    let mut subtrees: BTreeMap<&str, f64> = BTreeMap::new();
    for (index, (path, load)) in samples.iter().enumerate() {
        open.entry((path.len(), path)).or_default().push(index);
        ancestors(path).for_each(|ancestor| *subtrees.entry(ancestor).or_default() += load);
    }
    let total: f64 = samples.iter().map(|(_, load)| load).sum();
    let mut groups = Vec::new();
    while let Some(((_, path), members)) = open.pop_last() {
        let load: f64 = members.iter().map(|index| samples[*index].1).sum();
        // An ancestor without other load says nothing about how the load is spread.
        let has_others = |ancestor: &&str| *ancestor != "/" && subtrees[ancestor] > 1.001 * load;
        let stands_out = load >= SHARE_MIN * total
            && ancestors(path).find(has_others).is_none_or(|ancestor| {
                load >= SHARE_OF_PARENT_MIN * subtrees[ancestor] && members.len() >= SAMPLES_MIN
            });
        let own = members.iter().map(|index| samples[*index]).filter(|it| it.0 == path);
        let is_own = own.map(|it| it.1).sum::<f64>() > OWN_SHARE_MIN * load;
        match parent(path).filter(|_| !stands_out) {
            Some(parent) => open.entry((parent.len(), parent)).or_default().extend(members),
            None if is_own => groups.push((path.to_owned(), members)),
            None => groups.push((label(members.iter().map(|index| samples[*index].0)), members)),
        }
    }
    groups
}

/// Returns the one path of a group, or else its deepest common ancestor and `/*`.
fn label<'a>(mut paths: impl Iterator<Item = &'a str> + Clone) -> String {
    let first = paths.next().unwrap_or_default();
    if paths.clone().all(|path| path == first) {
        return first.to_owned();
    }
    let covers = |root: &&str| paths.clone().all(|it| crate::data::path::below(root, it).is_some());
    let common = [first].into_iter().chain(ancestors(first)).find(covers).unwrap_or("/");
    format!("{}/*", common.trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spread_load_gets_the_common_ancestor_and_one_busy_znode_its_own_path() {
        let spread = (0..40).map(|number| format!("/app/items/{}/state", number % 10));
        let locks = (0..5).map(|number| fold(&format!("/app/lock/seq-{number:010}")));
        let busy = ["/app/config"; 30].into_iter().chain([""]).map(str::to_owned);
        let paths = Vec::from_iter(spread.chain(locks).chain(busy));
        let groups = group(&Vec::from_iter(paths.iter().map(|path| (path.as_str(), 1.0))));
        let sizes =
            BTreeMap::from_iter(groups.iter().map(|(label, it)| (label.as_str(), it.len())));
        let expected = [("", 1), ("/app/config", 30), ("/app/items/*", 40), ("/app/lock/seq-#", 5)];
        assert_eq!(sizes, BTreeMap::from(expected));
    }
}
