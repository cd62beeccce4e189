//! A zab-server ensemble passes every abuse scenario.

use e2e::abuse::SCENARIOS;
use e2e::abuse::report::check_all;
use e2e::abuse::scenario::Length;

#[test]
fn short_scenarios_pass() {
    check_scenarios(Length::Short);
}

#[test]
#[ignore = "takes many minutes; run by `make test-long`"]
fn long_scenarios_pass() {
    check_scenarios(Length::Long);
}

fn check_scenarios(length: Length) {
    let scenarios: Vec<_> = SCENARIOS.iter().filter(|scenario| scenario.length == length).collect();
    check_all(&scenarios, None).unwrap();
}
