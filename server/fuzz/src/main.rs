//! Runs the target named by `ZAB_FUZZ_TARGET` under libFuzzer, after writing its seeds into the
//! directory `ZAB_FUZZ_CORPUS`.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs};

use fuzz::{TARGETS, Target};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let name = env::var("ZAB_FUZZ_TARGET").unwrap_or_default();
    TARGETS.into_iter().find(|target| target.name == name).unwrap_or_else(|| {
        let names = TARGETS.map(|target| target.name).join(", ");
        eprintln!("unknown fuzz target {name:?}: expected one of {names}");
        std::process::exit(2)
    })
});

fn write_seeds() {
    let corpus = env::var("ZAB_FUZZ_CORPUS").expect("ZAB_FUZZ_CORPUS names a directory");
    for (index, seed) in (TARGET.seeds)().iter().enumerate() {
        let file = Path::new(&corpus).join(format!("seed-{index}"));
        fs::write(file, seed).expect("the corpus directory is writable");
    }
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| (TARGET.run)(input));
