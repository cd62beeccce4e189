//! Runs the fuzz targets without libFuzzer.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;

use fuzz::TARGETS;
use testkit::Random;

#[test]
fn targets_survive_their_seeds_and_small_mutations() {
    let mut random = Random::new(1);
    for target in TARGETS {
        let seeds = (target.seeds)();
        assert!(seeds.len() > 1, "{} has no seeds", target.name);
        for seed in seeds.iter().filter(|seed| !seed.is_empty()) {
            (target.run)(seed);
            for _ in 0..20 {
                let mut input = seed.clone();
                input[random.below(seed.len() as u64) as usize] = random.number() as u8;
                (target.run)(&input);
            }
        }
    }
}

#[test]
fn inputs_that_once_failed_pass() {
    for file in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata")).unwrap() {
        let file = file.unwrap();
        let name = file.file_name().into_string().unwrap();
        let target = TARGETS.iter().find(|target| name.starts_with(target.name)).unwrap();
        println!("{name}");
        (target.run)(&fs::read(file.path()).unwrap());
    }
}
