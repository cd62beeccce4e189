//! The simulator can fail: each fault that is put in on purpose is found, and by a check that names
//! it. What only one ability of the clients can show is not found without it. `PLANTED=name` tries
//! one fault alone.

use std::sync::atomic::{AtomicUsize, Ordering};

use sim::{Ability, Needs, Options, PLANTED, Planting, Sightings};

/// How many seeds are tried without an ability, at most: it costs time to find nothing.
const SEEDS_WITHOUT_MAX: u64 = 10;

/// Without what shows the fault, neither the seed that showed it nor those before it find anything.
fn not_caught_without(fault: &Planting, without: Options, found_at: u64) -> Result<(), String> {
    let name = fault.planted;
    for seed in found_at.saturating_sub(SEEDS_WITHOUT_MAX - 1)..=found_at {
        if let Err(violation) = sim::run(seed, Options { planted: Some(name), ..without }) {
            return Err(format!(
                "{name:?}, without {:?}: seed {seed} found {violation}",
                fault.needs
            ));
        }
    }
    Ok(())
}

fn show(fault: &Planting) -> Result<(), String> {
    let is_meant = |name: String| name == format!("{:?}", fault.planted);
    if !std::env::var("PLANTED").map_or(true, is_meant) {
        return Ok(());
    }
    let (found_at, tries) = Sightings::read().search(fault)?;
    if tries > 1 {
        println!("{:?} took {tries} seeds: `make planted` saves that time", fault.planted);
    }
    let without = match fault.needs {
        Needs::Nothing => return Ok(()),
        Needs::Ability(ability) => Options { without: Some(ability), ..Options::default() },
        Needs::Faults(faults) => Options { without_faults: faults, ..Options::default() },
    };
    not_caught_without(fault, without, found_at)
}

#[test]
fn every_planted_fault_is_caught_by_a_check_that_names_it() {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut wrong = Vec::new();
        while let Some(fault) = PLANTED.get(next.fetch_add(1, Ordering::Relaxed)) {
            wrong.extend(show(fault).err());
        }
        wrong
    };
    let mut wrong = std::thread::scope(|scope| {
        let other = scope.spawn(work);
        let mine = work();
        other.join().map(|theirs| mine.into_iter().chain(theirs).collect::<Vec<_>>())
    });
    let wrong = wrong.as_mut().expect("a violation is no panic");
    assert!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), PLANTED.len(), wrong.join("\n"));
}

#[test]
fn every_ability_has_a_fault_that_only_it_can_show() {
    for ability in Ability::ALL {
        let is_its =
            |it: &Planting| matches!(it.needs, Needs::Ability(needed) if needed == ability);
        assert!(PLANTED.iter().any(is_its), "{ability:?} has none");
    }
    assert!(PLANTED.len() >= 40, "there are {}", PLANTED.len());
}
