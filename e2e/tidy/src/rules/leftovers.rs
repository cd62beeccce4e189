//! Checks for unfinished code, tests that never run, and machine-specific paths.

use std::collections::BTreeSet;

use crate::finding::{Finding, Rule};
use crate::lexed::{Kind, Lexed, is_macro};
use crate::modules;
use crate::policy::Policy;
use crate::workspace::{File, Workspace};

/// Macros that mark unfinished code.
const UNFINISHED: [&str; 3] = ["todo", "unimplemented", "dbg"];

/// Comment markers for unfinished work.
const MARKERS: [&str; 4] = ["TODO", "FIXME", "XXX", "HACK"];

pub(super) fn check(workspace: &Workspace, policy: &Policy, findings: &mut BTreeSet<Finding>) {
    for file in workspace.files.values() {
        let mut report = |line, message| {
            let file = file.path.clone();
            findings.insert(Finding { file, line, rule: Rule::Leftovers, message });
        };
        if let Some(lexed) = &file.lexed {
            check_tokens(lexed, &mut report);
        }
        if has_no_harness(workspace, &file.path) && has_tests(workspace, &file.path) {
            report(0, "this crate has no test harness: move its tests to `tests/`".to_owned());
        }
        if has_example(file) && is_off(workspace, &file.path, "doctest") {
            report(0, "this example never runs: remove `doctest = false` of its crate".to_owned());
        }
        if !policy.unchecked_text.iter().any(|it| file.path.contains(it)) {
            check_text(file, policy, &mut report);
        }
    }
}

/// Whether a file is the root of a binary, or of a library with `test = false`.
fn has_no_harness(workspace: &Workspace, path: &str) -> bool {
    let is_binary = path.ends_with("/src/main.rs") || path.contains("/src/bin/");
    is_binary || (path.ends_with("/src/lib.rs") && is_off(workspace, path, "test"))
}

/// Whether the package of a file sets `key` of its library to false.
fn is_off(workspace: &Workspace, path: &str, key: &str) -> bool {
    workspace.owner(path).and_then(|it| it.manifest.get("lib")?.get(key)?.as_bool()) == Some(false)
}

/// Whether a doc comment has a block of Rust code. Every second fence opens a block.
fn has_example(file: &File) -> bool {
    let lines = file.text.lines().map(str::trim);
    let fences = lines.filter_map(|it| it.strip_prefix("/// ```").or(it.strip_prefix("//! ```")));
    fences.step_by(2).any(|language| ["", "rust", "no_run"].contains(&language))
}

fn has_tests(workspace: &Workspace, root: &str) -> bool {
    modules::read(workspace, root).modules.values().any(|module| {
        let text = &workspace.files[&module.file].text;
        text.contains("#[test]") || text.contains("#[tokio::test")
    })
}

fn check_tokens(lexed: &Lexed, report: &mut impl FnMut(usize, String)) {
    for (at, token) in lexed.tokens.iter().enumerate() {
        if let Some(name) = UNFINISHED.iter().find(|name| is_macro(&lexed.tokens, at, name)) {
            report(token.line, format!("`{name}!` marks unfinished code: finish or remove it"));
        }
        let is_ignore = token.kind.word() == Some("ignore")
            && at > 1
            && lexed.tokens[at - 1].kind == Kind::Open('[')
            && lexed.tokens[at - 2].kind == Kind::Punct('#')
            // A test that is ignored with a reason is a long test, which a make target runs.
            && lexed.tokens.get(at + 1).is_some_and(|it| it.kind == Kind::Close);
        if is_ignore {
            report(
                token.line,
                "this test is ignored without a reason: name the make target that runs it"
                    .to_owned(),
            );
        }
    }
}

fn check_text(file: &File, policy: &Policy, report: &mut impl FnMut(usize, String)) {
    for (index, text) in file.text.lines().enumerate() {
        for path in policy.machine_paths.iter().filter(|path| text.contains(**path)) {
            report(
                index + 1,
                format!("{path} is a machine-specific path: use a path relative to the repository"),
            );
        }
        let mut words = text.split(|it: char| !it.is_alphanumeric());
        if let Some(mark) = words.find(|word| MARKERS.contains(word)) {
            report(index + 1, format!("{mark} marks unfinished work: finish it, or file an issue"));
        }
    }
}
