//! A linter for the repository rules that ARCHITECTURE.md and CONTRIBUTING.md state.
//!
//! The test `repository` runs every rule over the repository. `broken_rules` violates each
//! rule on purpose and checks the message.
//!
//! The rules work on tokens and compile nothing. That is enough to see which module or standard
//! library path a file uses, it is fast, and it works on code that does not compile yet. Checks
//! that need types are left to rustc and clippy.
//!
//! [`policy`] holds this repository's settings: pure crates, limits, word lists and exceptions. An
//! exception that suppresses nothing is itself a finding, so stale exceptions are removed.

pub mod finding;
pub mod vocabulary;

pub mod policy;

pub mod lexed;
pub mod workspace;

pub mod modules;

mod rules;

use std::collections::BTreeSet;
use std::path::Path;

pub use finding::{Finding, Rule};
pub use policy::Policy;
pub use workspace::Workspace;

/// Returns all findings in the workspace at `root`, sorted by file and line.
///
/// # Errors
/// Fails if `root` has no workspace, or if a manifest or source file cannot be parsed.
pub fn check(root: &Path, policy: &Policy) -> Result<BTreeSet<Finding>, String> {
    let workspace = Workspace::read(root)?;
    let mut findings = rules::all(&workspace, policy);
    for exception in policy.exceptions {
        let hidden = |finding: &Finding| {
            finding.rule == exception.rule && finding.file.starts_with(exception.under)
        };
        let before = findings.len();
        findings.retain(|finding| !hidden(finding));
        if findings.len() == before {
            findings.insert(Finding {
                file: exception.under.to_owned(),
                line: 0,
                rule: Rule::Exceptions,
                message: format!(
                    "the exception for {:?} is no longer needed: remove it from the policy",
                    exception.rule.name()
                ),
            });
        }
    }
    Ok(findings)
}
