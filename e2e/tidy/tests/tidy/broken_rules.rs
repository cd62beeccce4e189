//! Violates each rule on purpose in a small workspace, to show that the rule can fail.
//!
//! `CLEAN` passes all rules. Each test edits it and compares the findings exactly, because a
//! developer has to act on their wording.

use std::collections::BTreeMap;
use std::fs;

use tidy::policy::{Exception, Pure};
use tidy::vocabulary::Word;
use tidy::{Policy, Rule};

const CLEAN: &[(&str, &str)] = &[
    (
        "Cargo.toml",
        "[workspace]\nmembers = [\"logic\", \"shell\"]\n\n\
           [workspace.dependencies]\nlogic = { path = \"logic\" }\nbytes = \"1\"\ntempfile = \"3\"\n",
    ),
    (
        "ARCHITECTURE.md",
        "# Map\n\n```mermaid\ngraph TD\n    shell[\"acts\"] --> logic\n```\n\n\
           `logic::low` is in `logic/src/low.rs`, see [the shell](shell/src/main.rs).\n",
    ),
    (
        "logic/Cargo.toml",
        "[package]\nname = \"zab-logic\"\n\n[lib]\nname = \"logic\"\n\n[lints]\nworkspace = true\n\n\
           [dependencies]\nbytes = { workspace = true }\n",
    ),
    ("logic/src/lib.rs", "//! Decides.\n\npub mod low;\n\npub mod high;\n\npub use high::High;\n"),
    (
        "logic/src/low.rs",
        "//! Below.\n\nuse std::collections::BTreeMap;\n\n/// Numbers.\npub type Low = BTreeMap<u8, u8>;\n",
    ),
    (
        "logic/src/high.rs",
        "//! Above.\n\nuse bytes::Bytes;\n\nuse crate::low::Low;\n\n/// Both.\npub struct High(Low, Bytes);\n",
    ),
    (
        "shell/Cargo.toml",
        "[package]\nname = \"shell\"\n\n[lints]\nworkspace = true\n\n\
           [dependencies]\nlogic = { workspace = true }\n\n\
           [dev-dependencies]\ntempfile = { workspace = true }\n",
    ),
    ("shell/src/main.rs", "//! Acts.\n\nuse logic::High;\n\nfn main() {}\n"),
    ("shell/tests/smoke.rs", "//! A test.\n\nuse tempfile::tempdir;\n"),
];

const POLICY: Policy = Policy {
    pure: &[Pure { directory: "logic", dependencies: &["bytes"] }],
    pure_std: &["collections::BTreeMap", "fmt"],
    pure_calls: &[("now", "a clock")],
    pure_words: &[("RandomState", "randomness"), ("println", "output")],
    line_chars_max: 60,
    file_lines_max: 12,
    long_files: &[],
    abbreviations: &[("msg", "message")],
    foreign_names: &["wire_msg"],
    words: &[Word { word: "term", under: &["logic/"], instead: "epoch" }],
    machine_paths: &["/home/"],
    unchecked_text: &[],
    maps: &["ARCHITECTURE.md"],
    printed_pages: "",
    unshipped: &[],
    exceptions: &[],
};

/// A change to the clean workspace, as (file, old text, new text). An empty old text appends.
type Edit = (&'static str, &'static str, &'static str);

/// Returns the formatted findings for the clean workspace with these edits.
fn findings(policy: &Policy, edits: &[Edit]) -> Vec<String> {
    let mut files: BTreeMap<&str, String> =
        CLEAN.iter().map(|(path, text)| (*path, (*text).to_owned())).collect();
    for (path, before, after) in edits {
        let file = files.entry(path).or_default();
        if before.is_empty() {
            file.push_str(after);
        } else {
            assert!(file.contains(before), "{path} has no {before:?}");
            *file = file.replace(before, after);
        }
    }
    let root = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let found = tidy::check(root.path(), policy).unwrap();
    found.iter().map(ToString::to_string).collect()
}

#[track_caller]
fn expect(edits: &[Edit], expected: &[&str]) {
    assert_eq!(findings(&POLICY, edits), expected);
}

#[test]
fn clean_workspace_has_no_findings() {
    expect(&[], &[]);
}

#[test]
fn module_order_rejects_use_of_a_later_module() {
    let order =
        [("logic/src/lib.rs", "pub mod low;\n\npub mod high;", "pub mod high;\n\npub mod low;")];
    expect(
        &order,
        &["logic/src/high.rs:5: module order: uses `low`, which logic/src/lib.rs declares below \
           `high`: declare `low` above it, or move what both need into a module above both"],
    );
}

#[test]
fn module_order_follows_inline_paths_and_reexports() {
    let low = "\nfn up() { let _ = crate::High::up; }\n";
    let found = findings(&POLICY, &[("logic/src/low.rs", "", low)]);
    assert_eq!(
        found,
        [
            "logic/src/high.rs:5: no cycle: names logic/src/low.rs, and logic/src/low.rs:8 names \
           logic/src/high.rs: move what they share into a file of its own",
            "logic/src/low.rs:8: module order: uses `high`, which logic/src/lib.rs declares below \
           `low`: declare `high` above it, or move what both need into a module above both",
        ]
    );
}

#[test]
fn cycle_between_a_file_and_its_submodule_is_reported() {
    let edits = [
        ("logic/src/high.rs", "//! Above.\n", "//! Above.\n\nmod part;\n"),
        ("logic/src/high.rs", "Low, Bytes", "Low, Bytes, part::Part"),
        ("logic/src/high/part.rs", "", "//! Within.\n\npub(super) struct Part(super::High);\n"),
    ];
    expect(
        &edits,
        &["logic/src/high.rs:10: no cycle: names logic/src/high/part.rs, and \
           logic/src/high/part.rs:3 names logic/src/high.rs: move what they share into a file of \
           its own"],
    );
}

#[test]
fn submodule_may_add_methods_to_its_parents_type() {
    let edits = [
        ("logic/src/high.rs", "//! Above.\n", "//! Above.\n\nmod part;\n"),
        ("logic/src/high/part.rs", "", "//! Within.\n\nimpl super::High {}\n"),
    ];
    expect(&edits, &[]);
}

#[test]
fn module_order_ignores_tests() {
    let test = "\n#[cfg(test)]\nmod tests {\n    use crate::high::High;\n}\n";
    expect(&[("logic/src/low.rs", "", test)], &[]);
}

#[test]
fn purity_rejects_an_unlisted_dependency() {
    let edits = [
        ("logic/Cargo.toml", "[dependencies]\n", "[dependencies]\ntempfile = \"3\"\n"),
        ("logic/src/high.rs", "", "use tempfile::tempfile;\n"),
    ];
    expect(
        &edits,
        &[
            "logic/Cargo.toml: purity: a pure crate depends on tempfile: remove it, or add it to the \
           policy if it is pure",
        ],
    );
}

#[test]
fn purity_rejects_impure_standard_library_paths() {
    for (code, named) in [
        ("use std::time::Instant;", "std::time::Instant"),
        ("use std::{fs, fmt};", "std::fs"),
        ("fn f() { std::net::TcpStream::connect; }", "std::net::TcpStream::connect"),
        ("use core::fmt::Write;\nuse std as other;", "std"),
        ("use std::thread;", "std::thread"),
        ("fn f() { std::env::var; }", "std::env::var"),
        ("use std::collections::HashMap;", "std::collections::HashMap"),
    ] {
        let found = findings(&POLICY, &[("logic/src/high.rs", "", code)]);
        let line = 9 + code.matches('\n').count();
        assert_eq!(
            found,
            [format!(
                "logic/src/high.rs:{line}: purity: a pure crate uses {named}: pass the value as an \
           input, or return the effect as an output"
            )],
        );
    }
}

#[test]
fn purity_rejects_a_clock_call_through_a_dependency() {
    expect(
        &[("logic/src/high.rs", "", "fn f(now: u8) { Bytes::now(now); }\n")],
        &["logic/src/high.rs:9: purity: a pure crate uses Bytes::now, which reads a clock: pass \
           the value as an input"],
    );
}

#[test]
fn purity_rejects_printing_and_random_hashers() {
    expect(
        &[("logic/src/high.rs", "", "fn f(_: RandomState) { println!(); }\n")],
        &[
            "logic/src/high.rs:9: purity: a pure crate uses `RandomState`, which introduces randomness",
            "logic/src/high.rs:9: purity: a pure crate uses `println`, which introduces output",
        ],
    );
}

#[test]
fn purity_reports_a_missing_crate() {
    let found =
        findings(&Policy { pure: &[Pure { directory: "gone", dependencies: &[] }], ..POLICY }, &[]);
    assert_eq!(
        found,
        ["gone/Cargo.toml: purity: does not exist: update the list of pure crates in the policy"]
    );
}

#[test]
fn unused_and_misplaced_dependencies_are_reported() {
    expect(
        &[("logic/src/high.rs", "use bytes::Bytes;", "type Bytes = u8;")],
        &["logic/Cargo.toml: dependencies: the dependency bytes is unused: remove it"],
    );
    expect(
        &[
            ("logic/src/high.rs", "use bytes::Bytes;", "type Bytes = u8;"),
            ("logic/src/high.rs", "", "#[cfg(test)]\nmod tests {\n    use bytes::Bytes;\n}\n"),
        ],
        &["logic/Cargo.toml: dependencies: only tests use bytes: move it to \
           [dev-dependencies]"],
    );
    expect(
        &[("shell/tests/smoke.rs", "use tempfile::tempdir;", "")],
        &["shell/Cargo.toml: dependencies: the dev-dependency tempfile is unused: remove it"],
    );
    expect(
        &[("Cargo.toml", "", "serde = \"1\"\n")],
        &["Cargo.toml: dependencies: no package uses serde of [workspace.dependencies]: \
           remove it"],
    );
    expect(
        &[("shell/Cargo.toml", "[lints]\nworkspace = true\n", "")],
        &["shell/Cargo.toml: dependencies: has no `[lints] workspace = true`: add it"],
    );
}

#[test]
fn module_doc_is_required() {
    expect(
        &[("logic/src/low.rs", "//! Below.\n", "// Below.\n")],
        &["logic/src/low.rs:1: module docs: does not start with `//!`: say what the module does \
           and why"],
    );
}

#[test]
fn orphan_files_and_missing_modules_are_reported() {
    expect(
        &[("logic/src/stray.rs", "", "//! Forgotten.\n")],
        &[
            "logic/src/stray.rs: module docs: belongs to no crate: declare it as a module or delete it",
        ],
    );
    expect(
        &[("logic/src/lib.rs", "", "mod absent;\n")],
        &["logic/src/lib.rs:8: module docs: declares a module whose file logic/src/absent/mod.rs \
           does not exist"],
    );
}

#[test]
fn path_attribute_locates_a_module_and_its_submodules() {
    let edits = [
        ("shell/tests/smoke.rs", "", "#[path = \"../shared/mod.rs\"]\nmod shared;\n"),
        ("shell/shared/mod.rs", "", "//! Shared.\n\nmod part;\n"),
        ("shell/shared/part.rs", "", "//! A part.\n"),
    ];
    expect(&edits, &[]);
}

#[test]
fn file_length_is_limited() {
    let long = [("logic/src/low.rs", "", "\n\n\n\n\n\n\n")];
    expect(
        &long,
        &["logic/src/low.rs: file length: has 13 lines, the limit is 12: split it by job"],
    );
    let known = Policy { long_files: &[("logic/src/low.rs", 13)], ..POLICY };
    assert_eq!(findings(&known, &long), [""; 0]);
    assert_eq!(
        findings(&known, &[]),
        ["logic/src/low.rs: file length: is within the limit now: remove it from the \
           list of long \
           files"]
    );
    let longer = [("logic/src/low.rs", "", "\n\n\n\n\n\n\n\n")];
    assert_eq!(
        findings(&known, &longer),
        ["logic/src/low.rs: file length: has 14 lines, the limit is 13: split it by job"]
    );
}

#[test]
fn margin_applies_to_code_and_comments() {
    let comment = "// It has more than sixty characters, and every one of them is in a word.\n";
    expect(
        &[("logic/src/low.rs", "", comment)],
        &["logic/src/low.rs:7: margin: is 73 characters long, the margin is 60: wrap it"],
    );
    let code = "const WITH_A_NAME_THAT_IS_FAR_TOO_LONG_FOR_ANY_MARGIN: (u64, u64) = (0, 0);\n";
    expect(
        &[("logic/src/low.rs", "", code)],
        &["logic/src/low.rs:7: margin: is 75 characters long, the margin is 60: wrap it"],
    );
}

#[test]
fn margin_exempts_strings_and_urls() {
    let string =
        "const A: &str = \"a string with // in it that cannot be wrapped as it is shown\";\n";
    let link = "// https://example.org/a/path/that/cannot/be/wrapped/wherever/one/looks\n";
    expect(&[("logic/src/low.rs", "", string), ("logic/src/low.rs", "", link)], &[]);
}

#[test]
fn abbreviations_in_names_are_reported() {
    expect(
        &[("logic/src/low.rs", "", "fn f(msg: u8, wire_msg: &mut Msg) {}\nstruct MsgQueue;\n")],
        &[
            "logic/src/low.rs:7: words: `msg` abbreviates with `msg`: write message",
            "logic/src/low.rs:8: words: `MsgQueue` abbreviates with `msg`: write message",
        ],
    );
}

#[test]
fn retired_words_in_comments_are_reported() {
    expect(
        &[
            ("logic/src/low.rs", "/// Numbers.", "/// Numbers of a Term, not to determine."),
            ("shell/src/main.rs", "//! Acts.", "//! Acts in the long term."),
        ],
        &["logic/src/low.rs:5: words: says \"term\": write epoch"],
    );
}

#[test]
fn empty_doc_comments_are_reported() {
    expect(
        &[("logic/src/low.rs", "/// Numbers.", "/// Of which.")],
        &["logic/src/low.rs:5: empty docs: says only \"Of which.\": describe the item"],
    );
}

#[test]
fn unfinished_work_and_machine_paths_are_reported() {
    expect(
        &[("shell/src/main.rs", "fn main() {}", "fn main() { todo!(); } // FIXME\n")],
        &[
            "shell/src/main.rs:5: leftovers: FIXME marks unfinished work: finish it, or file an issue",
            "shell/src/main.rs:5: leftovers: `todo!` marks unfinished code: finish or remove it",
        ],
    );
    expect(
        &[
            ("shell/tests/smoke.rs", "", "#[ignore]\nfn later() {}\n"),
            ("shell/tests/smoke.rs", "", "#[ignore = \"an hour\"]\nfn long() {}\n"),
        ],
        &[
            "shell/tests/smoke.rs:4: leftovers: this test is ignored without a reason: name the make \
           target that runs it",
        ],
    );
    expect(
        &[("notes.txt", "", "see /home/user/notes\n")],
        &["notes.txt:1: leftovers: /home/ is a machine-specific path: use a path relative to the \
           repository"],
    );
}

#[test]
fn test_in_a_binary_is_reported() {
    expect(
        &[("shell/src/main.rs", "", "#[test]\nfn skipped() {}\n")],
        &[
            "shell/src/main.rs: leftovers: this crate has no test harness: move its tests to `tests/`",
        ],
    );
}

#[test]
fn example_in_a_crate_without_doctests_is_reported() {
    let example = ("logic/src/low.rs", "/// Numbers.", "/// ```\n/// assert!(true);\n/// ```");
    expect(&[example], &[]);
    expect(
        &[example, ("logic/Cargo.toml", "[lib]", "[lib]\ndoctest = false")],
        &["logic/src/low.rs: leftovers: this example never runs: remove `doctest = false` of its \
           crate"],
    );
}

#[test]
fn missing_paths_and_modules_in_documents_are_reported() {
    let map = "ARCHITECTURE.md";
    expect(
        &[(map, "shell/src/main.rs", "shell/src/gone.rs")],
        &["ARCHITECTURE.md:8: links: links to shell/src/gone.rs, which does not exist"],
    );
    expect(
        &[(map, "logic/src/low.rs", "logic/src/gone.rs")],
        &["ARCHITECTURE.md:8: map: names `logic/src/gone.rs`, which does not exist"],
    );
    expect(
        &[(map, "logic::low", "logic::gone")],
        &["ARCHITECTURE.md:8: map: names `logic::gone`, but logic has no gone"],
    );
}

#[test]
fn diagram_must_match_the_dependencies() {
    let map = "ARCHITECTURE.md";
    expect(
        &[(map, "    shell[\"acts\"] --> logic\n", "    logic --> shell\n")],
        &[
            "ARCHITECTURE.md:5: map: does not draw shell --> logic, a dependency",
            "ARCHITECTURE.md:5: map: draws logic --> shell, but logic does not depend on shell",
        ],
    );
}

#[test]
fn diagram_may_omit_the_dependencies_of_an_unshipped_crate() {
    let policy = Policy { unshipped: &["shell"], ..POLICY };
    let edit = ("ARCHITECTURE.md", "    shell[\"acts\"] --> logic\n", "    logic --> shell\n");
    assert_eq!(
        findings(&policy, &[edit]),
        ["ARCHITECTURE.md:5: map: draws logic --> shell, but logic does not depend on shell"]
    );
}

#[test]
fn exception_suppresses_a_finding_and_is_reported_once_stale() {
    const EXCEPTIONS: &[Exception] =
        &[Exception { rule: Rule::EmptyDocs, under: "logic/src/low.rs" }];
    let policy = Policy { exceptions: EXCEPTIONS, ..POLICY };
    let edit = [("logic/src/low.rs", "/// Numbers.", "/// What.")];
    assert_eq!(findings(&policy, &edit), [""; 0]);
    assert_eq!(
        findings(&policy, &[]),
        ["logic/src/low.rs: exceptions: the exception for \"empty docs\" is no longer needed: \
           remove it from the policy"]
    );
}

#[test]
fn retired_words_in_messages_are_reported_but_released_names_are_not() {
    let code = "const A: [&str; 3] = [\"a new term\", \"term\", \"a term=1\"];\n";
    expect(
        &[("logic/src/low.rs", "", code)],
        &["logic/src/low.rs:7: words: says \"term\": write epoch"],
    );
    expect(&[("logic/src/low.rs", "", "const A: [&str; 2] = [\"term\", \"a term=1\"];\n")], &[]);
}

#[test]
fn manual_links_anchors_and_citations_are_checked() {
    let page = "# One\n\n## Use `zab.x`, now\n\n[a](#use-zabx-now)\n[b](one.md#gone)\n\
                [c](../ARCHITECTURE.md)\n`[d](code.md)`\n";
    expect(
        &[
            ("docs/SUMMARY.md", "", "- [One](one.md)\n"),
            ("docs/one.md", "", page),
            ("docs/two.md", "", "# Two\n"),
            ("shell/src/main.rs", "", "// See docs/one.md and docs/gone.md.\n"),
        ],
        &[
            "docs/one.md:6: links: links to one.md#gone, but docs/one.md has no such heading",
            "docs/one.md:7: links: links to ../ARCHITECTURE.md, which is not part of the built manual",
            "docs/two.md: links: is missing from docs/SUMMARY.md, so mdBook does not build it",
            "shell/src/main.rs:6: links: cites docs/gone.md, which does not exist",
        ],
    );
}

#[test]
fn manual_pages_need_different_titles() {
    expect(
        &[("docs/a/tls.md", "", "# TLS\n"), ("docs/b/tls.md", "", "# TLS\n")],
        &["docs/b/tls.md:1: links: has the same title as docs/a/tls.md: rename one of them"],
    );
}

#[test]
fn printed_pages_stay_in_the_repository_and_in_the_book() {
    let printed_pages =
        "# A comment\ndocs/gone.md\ndocs/new.md#kept\ndocs/new.md#lost\ndocs/old.md";
    let edits = [
        ("book.toml", "", "[output.html.redirect]\n\"/old.html\" = \"new.html\"\n"),
        ("docs/SUMMARY.md", "", "- [New](new.md)\n"),
        ("docs/new.md", "", "# New\n\n## Kept\n"),
        ("docs/old.md", "", "# Old\n\nSee [New](new.md).\n"),
    ];
    let fix = "which does not exist: keep it, with a link to its text";
    assert_eq!(
        findings(&Policy { printed_pages, ..POLICY }, &edits),
        [
            format!("docs/gone.md: links: a release prints docs/gone.md, {fix}"),
            format!("docs/new.md: links: a release prints docs/new.md#lost, {fix}"),
        ]
    );
}

#[test]
fn test_target_with_a_path_is_a_crate_root() {
    let edits = [
        ("shell/Cargo.toml", "", "[[test]]\nname = \"deep\"\npath = \"tests/a/deep.rs\"\n"),
        ("shell/tests/a/deep.rs", "", "//! A test.\n"),
    ];
    expect(&edits, &[]);
}
