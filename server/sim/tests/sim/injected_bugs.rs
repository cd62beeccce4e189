//! Mutation tests of the simulator. Each injected bug must be caught by one of its listed checks,
//! and must stay hidden without the feature or fault that it needs. `INJECTED_BUG=name` tests a
//! single bug. `PLANTED` is an alias of that variable.

use std::sync::atomic::{AtomicUsize, Ordering};

use sim::{BugSpec, Feature, INJECTED_BUGS, InjectedBug, KnownSeeds, Needs, Options};

/// The maximum number of seeds that are run without the needed feature or fault. It is small,
/// because a run that finds nothing takes longest.
const SEEDS_WITHOUT_MAX: u64 = 10;

/// Checks that, with the options `without`, neither the seed `found_at` nor the seeds just before
/// it fail.
fn not_caught_without(spec: &BugSpec, without: Options, found_at: u64) -> Result<(), String> {
    let name = spec.bug;
    for seed in found_at.saturating_sub(SEEDS_WITHOUT_MAX - 1)..=found_at {
        if let Err(violation) = sim::run(seed, Options { injected_bug: Some(name), ..without }) {
            return Err(format!(
                "{name:?}, without {:?}: seed {seed} found {violation}",
                spec.needs
            ));
        }
    }
    Ok(())
}

/// Returns the bug called `name`, or all bugs if there is no name.
fn select(name: Option<&str>) -> Result<&'static [BugSpec], String> {
    let Some(name) = name else { return Ok(INJECTED_BUGS) };
    let names: Vec<_> = INJECTED_BUGS.iter().map(|spec| format!("{:?}", spec.bug)).collect();
    match names.iter().position(|known| known == name) {
        Some(index) => Ok(&INJECTED_BUGS[index..=index]),
        None => Err(format!(
            "no injected bug is named {name:?}; set INJECTED_BUG to one of: {}",
            names.join(", ")
        )),
    }
}

fn verify(spec: &BugSpec) -> Result<(), String> {
    let (found_at, tries) = KnownSeeds::read().search(spec)?;
    if tries > 1 {
        println!(
            "{:?} took {tries} seeds to find; run `make injected-bugs` to save the new seed",
            spec.bug
        );
    }
    let without = match spec.needs {
        Needs::Nothing => return Ok(()),
        Needs::Feature(feature) => Options { without: Some(feature), ..Options::default() },
        Needs::Faults(faults) => Options { without_faults: faults, ..Options::default() },
    };
    not_caught_without(spec, without, found_at)
}

#[test]
#[ignore = "takes minutes; the stage simulator runs it"]
fn injected_bugs_are_caught_by_their_listed_checks() {
    let name = std::env::var_os("INJECTED_BUG").or_else(|| std::env::var_os("PLANTED"));
    let name = name.as_ref().map(|name| name.to_string_lossy());
    let bugs = select(name.as_deref()).unwrap_or_else(|message| panic!("{message}"));
    let next = AtomicUsize::new(0);
    let work = || {
        let mut failures = Vec::new();
        while let Some(spec) = bugs.get(next.fetch_add(1, Ordering::Relaxed)) {
            failures.extend(verify(spec).err());
        }
        failures
    };
    let mut failures = std::thread::scope(|scope| {
        let other = scope.spawn(work);
        let mine = work();
        other.join().map(|theirs| mine.into_iter().chain(theirs).collect::<Vec<_>>())
    });
    let failures = failures.as_mut().expect("a worker thread panicked");
    assert!(
        failures.is_empty(),
        "{} of {} bugs failed:\n{}",
        failures.len(),
        bugs.len(),
        failures.join("\n")
    );
}

#[test]
fn name_selects_one_bug_and_no_name_selects_all() {
    let selected = select(Some("TruncSkipped")).unwrap();
    assert_eq!(selected.len(), 1);
    assert_eq!(selected[0].bug, InjectedBug::TruncSkipped);
    assert_eq!(select(None).unwrap().len(), INJECTED_BUGS.len());
}

#[test]
fn misspelled_name_fails_and_lists_the_valid_names() {
    let message = select(Some("TruncSkiped")).unwrap_err();
    assert!(message.starts_with("no injected bug is named \"TruncSkiped\""), "{message}");
    for spec in INJECTED_BUGS {
        assert!(message.contains(&format!("{:?}", spec.bug)), "{message}");
    }
}

#[test]
fn each_feature_is_required_by_an_injected_bug() {
    for feature in Feature::ALL {
        let is_its = |it: &BugSpec| matches!(it.needs, Needs::Feature(needed) if needed == feature);
        assert!(INJECTED_BUGS.iter().any(is_its), "no injected bug needs {feature:?}");
    }
    assert!(
        INJECTED_BUGS.len() >= 40,
        "expected at least 40 injected bugs, found {}",
        INJECTED_BUGS.len()
    );
}
