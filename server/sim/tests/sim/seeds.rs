//! Runs many seeds and checks that ensembles stay correct and recover under random faults.
//!
//! `SIM_SEEDS=n` sets the number of seeds, and `SIM_FROM=n` the first one.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use sim::{Feature, Options, Summary, Violation};

/// The default number of seeds, which take a few seconds.
const SEEDS: u64 = 30;
/// A run of this many seeds reaches every case that the coverage counts.
const SEEDS_FOR_COVERAGE: u64 = 1000;

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().map_or(default, |text| text.parse().unwrap())
}

fn explain(seed: u64, options: Options, violation: &Violation) -> String {
    format!("seed {seed}: {violation}\n  replay: {}", options.replay(seed))
}

/// Runs seeds on two threads.
fn run_all(from: u64, count: u64, options: Options) -> (Vec<String>, Summary) {
    let next = AtomicU64::new(from);
    let work = || {
        let (mut failures, mut sum) = (Vec::new(), Summary::default());
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= from + count {
                return (failures, sum);
            }
            match sim::run(seed, options) {
                Ok(summary) => {
                    sum.steps += summary.steps;
                    sum.virtual_us += summary.virtual_us;
                    sum.committed += summary.committed;
                    sum.faults += summary.faults;
                    sum.responses += summary.responses;
                    sum.proxies += summary.proxies;
                    sum.wrong_servers += summary.wrong_servers;
                    sum.coverage.add(&summary.coverage);
                }
                Err(violation) => failures.push(explain(seed, options, &violation)),
            }
        }
    };
    std::thread::scope(|scope| {
        let other = scope.spawn(work);
        let (mut failures, mut sum) = work();
        let (more, others) = other.join().unwrap();
        failures.extend(more);
        sum.steps += others.steps;
        sum.virtual_us += others.virtual_us;
        sum.committed += others.committed;
        sum.faults += others.faults;
        sum.responses += others.responses;
        sum.proxies += others.proxies;
        sum.wrong_servers += others.wrong_servers;
        sum.coverage.add(&others.coverage);
        (failures, sum)
    })
}

#[test]
fn ensembles_stay_correct_and_recover_under_random_faults() {
    let (from, count) = (number("SIM_FROM", 0), number("SIM_SEEDS", SEEDS));
    let start = Instant::now();
    let (failures, sum) = run_all(from, count, Options::default());
    let (took, virtual_s) = (start.elapsed().as_secs_f64(), sum.virtual_us as f64 / 1e6);
    println!(
        "{count} seeds in {took:.1} s: {} steps ({:.0} per second), {} faults, {} transactions, \
         {} responses, {virtual_s:.0} s of virtual time ({:.0} times real)",
        sum.steps,
        sum.steps as f64 / took,
        sum.faults,
        sum.committed,
        sum.responses,
        virtual_s / took,
    );
    assert!(failures.is_empty(), "{} of {count} failed:\n{}", failures.len(), failures.join("\n"));
    assert!(
        sum.faults > 0 && sum.committed > count,
        "the seeds must inject faults and commit transactions"
    );
    // A smaller run may miss rare cases.
    if count >= SEEDS_FOR_COVERAGE {
        let missing = sum.coverage.missing();
        assert!(missing.is_empty(), "never reached: {missing:?}\n{}", sum.coverage);
    }
}

#[test]
fn fixed_ensembles_stay_correct_and_recover_under_random_faults() {
    let options = Options { without: Some(Feature::Reconfigure), ..Options::default() };
    let (failures, _) = run_all(number("SIM_FROM", 0), number("SIM_SEEDS", SEEDS) / 5, options);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn ensembles_stay_correct_while_some_servers_lack_reconfig_enabled() {
    let options = Options { mixes_reconfig: true, ..Options::default() };
    let (failures, _) = run_all(number("SIM_FROM", 0), number("SIM_SEEDS", SEEDS) / 10, options);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    // Regression: a change that was saved but never logged later became current.
    sim::run(279, options).unwrap();
}

#[test]
fn promoted_standbys_keep_every_write_that_they_acknowledged() {
    let options = Options { has_standby: true, ..Options::default() };
    let (failures, sum) = run_all(number("SIM_FROM", 0), number("SIM_SEEDS", SEEDS) / 10, options);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(sum.faults > 0 && sum.responses > 0, "the seeds must inject faults and serve clients");
}

#[test]
fn clients_of_a_proxy_notice_no_move_under_random_faults() {
    let options = Options { has_proxies: true, ..Options::default() };
    let count = number("SIM_SEEDS", SEEDS) / 5;
    let (failures, sum) = run_all(number("SIM_FROM", 0), count, options);
    let (it, faults) = (sum.proxies, sum.faults);
    println!("{count} seeds, {faults} faults: {it:?}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(faults > 0 && it.moves > count, "the seeds must inject faults and move sessions");
    assert!(it.after_crashes > 0, "the seeds must move sessions without a GoAway");
    assert!(it.voluntary > 0, "the seeds must move sessions to nearer servers");
    assert!(it.from_silence + it.returns > 0, "the seeds must make servers silent");
    if 5 * count >= SEEDS_FOR_COVERAGE {
        assert!(it.from_cut_off > 0, "sessions must leave a server that is cut off");
        assert!(it.after_upgrades > 0, "upgraded sessions must move without a GoAway");
        assert!(it.overdue > 0, "a proxy must give up a silent server after an executed write");
    }
}

#[test]
fn only_damaged_trees_are_judged_wrong_under_random_faults() {
    let options = Options { damages_tree: true, ..Options::default() };
    let count = number("SIM_SEEDS", SEEDS) / 5;
    let (failures, sum) = run_all(number("SIM_FROM", 0), count, options);
    println!("{count} seeds end with {} servers out of service", sum.wrong_servers);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(sum.wrong_servers > count / 10, "the seeds must end with wrong servers");
    // Regression: the run ended although every write after the damage had failed.
    sim::run(62, options).unwrap();
}

#[test]
fn restored_disks_lose_no_write() {
    let options = Options { has_pods: true, ..Options::default() };
    let (failures, _) = run_all(number("SIM_FROM", 0), number("SIM_SEEDS", SEEDS) / 20, options);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    // Regression: a leader on an unchecked volume served before it had saved its epoch.
    sim::run(1093, options).unwrap();
}

#[test]
fn two_ensembles_stay_apart_and_keep_their_last_copies() {
    let options = Options { has_two_ensembles: true, ..Options::default() };
    let (failures, _) = run_all(number("SIM_FROM", 0), number("SIM_SEEDS", SEEDS) / 3, options);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn histories_mix_without_the_comparison_of_transactions() {
    let options =
        Options { has_two_ensembles: true, skips_history_check: true, ..Options::default() };
    let mut violations = (0..1000).filter_map(|seed| sim::run(seed, options).err());
    assert!(violations.any(|it| it.check == "HistoriesApart"));
}

/// A lost `CreateIfNotExists` and a later `CheckNotExists` with its xid have the same transaction.
#[test]
fn checker_accepts_either_of_two_requests_with_the_same_transaction() {
    for seed in [710_004_749, 710_009_049, 710_009_311] {
        sim::run(seed, Options::default()).unwrap();
    }
}

#[test]
fn seed_runs_are_deterministic() {
    for seed in 0..10 {
        let first = sim::run(seed, Options::default());
        assert_eq!(first, sim::run(seed, Options::default()), "seed {seed}");
    }
}
