//! Runs every rule over this repository.

use std::path::Path;

use tidy::Policy;

#[test]
fn repository_has_no_findings() {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let findings =
        tidy::check(root, &Policy::of_this_repository()).unwrap_or_else(|it| panic!("{it}"));
    let lines: Vec<String> = findings.iter().map(ToString::to_string).collect();
    assert!(lines.is_empty(), "{} findings:\n{}", lines.len(), lines.join("\n"));
}
