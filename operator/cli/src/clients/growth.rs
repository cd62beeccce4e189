//! Divides the growth of each subtree among the clients that cause it.
//!
//! Two reports give the exact growth. The samples only decide whose it is. A client that takes many
//! locks creates more znodes than one that leaks them, so the number of creates would mislead.

use std::collections::BTreeMap;

use api::top::{Kind, Report, Sample};

use super::paths;

/// Sampling may underestimate a rate by this factor. Growth beyond that comes from a client
/// without a sample, or from znodes that happened to exist at the second report, such as locks.
const RATE_MULTIPLE_MAX: f64 = 1.5;

/// The sampled rates of one session in one subtree. In a shrinking one, deletes and creates swap.
#[derive(Default)]
struct Rates {
    creates: f64,
    /// The creates whose znodes still exist.
    lasting: f64,
    deletes: f64,
    /// The variance of `creates - deletes`, which sampling causes.
    variance: f64,
}

impl Rates {
    /// Returns the least and the most growth that the samples allow.
    fn bounds(&self) -> [f64; 2] {
        let margin = if self.deletes > 0.0 { 3.0 * self.variance.sqrt() } else { 0.0 };
        [-margin, margin].map(|it| (self.creates - self.deletes + it).clamp(0.0, self.lasting))
    }
}

/// Returns the znodes per second that each of the `samples` of `reports` adds to the tree.
pub(super) fn per_sample(earlier: &[Report], reports: &[Report], samples: &[&Sample]) -> Vec<f64> {
    let growth = own_growth(earlier, reports);
    let mut subtrees: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, sample) in samples.iter().enumerate() {
        if matches!(sample.kind, Kind::Creation | Kind::Deletion)
            && let Some(subtree) = paths::ancestors(&sample.path).find(|it| growth.contains_key(it))
        {
            subtrees.entry(subtree).or_default().push(index);
        }
    }
    let mut shares = vec![0.0; samples.len()];
    for (subtree, indexes) in subtrees {
        let members = Vec::from_iter(indexes.iter().map(|index| samples[*index]));
        for (index, share) in indexes.into_iter().zip(divide(growth[subtree], &members)) {
            shares[index] = share;
        }
    }
    shares
}

/// Returns the share of each create and delete in the `growth` of their subtree.
fn divide(growth: f64, samples: &[&Sample]) -> Vec<f64> {
    let cause = if growth > 0.0 { Kind::Creation } else { Kind::Deletion };
    let is_lasting = |sample: &Sample| sample.kind == cause && !sample.is_undone;
    let mut sessions: BTreeMap<&str, Rates> = BTreeMap::new();
    for sample in samples {
        let rates = sessions.entry(&sample.session).or_default();
        *(if sample.kind == cause { &mut rates.creates } else { &mut rates.deletes }) +=
            sample.weight;
        rates.lasting += if is_lasting(sample) { sample.weight } else { 0.0 };
        rates.variance += sample.weight.powi(2) * (1.0 - 1.0 / f64::from(sample.count.max(1)));
    }
    // Growth that no samples prove comes from a session that deletes almost as much as it creates.
    let sum = |bound: usize| sessions.values().map(|rates| rates.bounds()[bound]).sum::<f64>();
    let unproven =
        ((growth.abs() - sum(0)) / (sum(1) - sum(0)).max(f64::MIN_POSITIVE)).clamp(0.0, 1.0);
    let rate = |rates: &Rates| {
        let [least, most] = rates.bounds();
        least + unproven * (most - least)
    };
    let total: f64 = sessions.values().map(rate).sum();
    let multiple = (growth / total).clamp(-RATE_MULTIPLE_MAX, RATE_MULTIPLE_MAX);
    let share = |sample: &&Sample| {
        let rates = &sessions[sample.session.as_str()];
        match is_lasting(sample) && total > 0.0 {
            true => multiple * rate(rates) * sample.weight / rates.lasting,
            false => 0.0,
        }
    };
    samples.iter().map(share).collect()
}

/// Returns the znodes per second by which each subtree grew, apart from the listed ones below it.
fn own_growth<'a>(earlier: &[Report], reports: &'a [Report]) -> BTreeMap<&'a str, f64> {
    let mut whole = BTreeMap::new();
    for report in reports {
        let is_earlier = |it: &&Report| it.id == report.id && it.uptime_ms < report.uptime_ms;
        let Some(before) = earlier.iter().find(is_earlier) else { continue };
        let seconds = (report.uptime_ms - before.uptime_ms) as f64 / 1000.0;
        for (path, count) in &report.subtrees {
            if let Some(old) = before.subtrees.get(path) {
                whole.entry(path.as_str()).or_insert((count - old) as f64 / seconds);
            }
        }
    }
    let mut own = whole.clone();
    for (path, growth) in &whole {
        if let Some(ancestor) = paths::ancestors(path).find(|it| whole.contains_key(it)) {
            own.entry(ancestor).and_modify(|own| *own -= growth);
        }
    }
    own
}
