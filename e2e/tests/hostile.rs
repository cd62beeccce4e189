//! An ensemble of ours stands the hostile clients that take only seconds. `make hostile` plays all.

use e2e::hostile::act::Length;
use e2e::hostile::judge::judge;
use e2e::hostile::{ACTS, table};
use e2e::server::Kind;

#[test]
fn the_ensemble_stands_the_short_acts() {
    let mut wrongs = Vec::new();
    for act in ACTS.iter().filter(|act| act.length == Length::Short) {
        let report = judge(act, Kind::Zab, None).unwrap();
        eprint!("{}", table::row(&report));
        wrongs.extend(report.wrongs.into_iter().map(|wrong| format!("{}: {wrong}", act.name)));
    }
    assert!(wrongs.is_empty(), "{}", wrongs.join("\n"));
}
