//! Checks that the paths, modules and dependency diagram in the architecture documents match the
//! code.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Rule};
use crate::modules::{Crate, crates_of};
use crate::policy::Policy;
use crate::workspace::{File, Workspace};

pub(super) fn check(workspace: &Workspace, policy: &Policy, findings: &mut BTreeSet<Finding>) {
    for file in workspace.files.values().filter(|file| file.path.ends_with(".md")) {
        let mut report = |line, message| {
            let file = file.path.clone();
            findings.insert(Finding { file, line, rule: Rule::Map, message });
        };
        if policy.maps.iter().any(|prefix| file.path.starts_with(prefix)) {
            check_names(workspace, file, &mut report);
            check_diagram(workspace, policy, file, &mut report);
        }
    }
}

/// Checks the paths, file names and workspace modules in backticks.
fn check_names(workspace: &Workspace, file: &File, report: &mut impl FnMut(usize, String)) {
    let libraries: BTreeMap<&str, Crate> = workspace
        .packages
        .iter()
        .map(|package| (package.library.as_str(), crates_of(workspace, package)))
        .filter_map(|(name, crates)| {
            let is_library = |it: &Crate| {
                it.modules.get(&Vec::new()).is_some_and(|root| root.file.ends_with("src/lib.rs"))
            };
            Some((name, crates.into_iter().find(is_library)?))
        })
        .collect();
    for (index, line) in file.text.lines().enumerate() {
        for name in line.split('`').skip(1).step_by(2) {
            let is_plain = name.chars().all(|it| it.is_alphanumeric() || "_-./:".contains(it));
            if !is_plain || name.is_empty() {
                continue;
            }
            if let Some((library, item)) = name.split_once("::") {
                let first = item.split("::").next().unwrap_or_default();
                let root = libraries.get(library).and_then(|it| it.modules.get(&Vec::new()));
                let is_there = root.is_none_or(|root| {
                    root.children.iter().any(|it| it == first) || root.names.contains_key(first)
                });
                if !is_there {
                    report(index + 1, format!("names `{name}`, but {library} has no {first}"));
                }
            } else if is_path(workspace, name) && !is_there(workspace, name) {
                report(index + 1, format!("names `{name}`, which does not exist"));
            }
        }
    }
}

/// Whether a name looks like a file or directory of the repository.
fn is_path(workspace: &Workspace, name: &str) -> bool {
    let first = name.split('/').next().unwrap_or_default();
    name.ends_with(".rs") || name.contains('/') && !first.is_empty() && workspace.has(first)
}

/// Whether a path exists, either from the root or as the suffix of a file's path.
fn is_there(workspace: &Workspace, name: &str) -> bool {
    let end = format!("/{name}");
    workspace.has(name) || workspace.files.keys().any(|path| path.ends_with(&end))
}

/// Checks the dependency diagram against the manifests. Every arrow must be a dependency. Every
/// dependency of a shipped crate must be drawn or follow transitively from the arrows.
fn check_diagram(
    workspace: &Workspace,
    policy: &Policy,
    file: &File,
    report: &mut impl FnMut(usize, String),
) {
    let mut drawn: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut first_line = 0;
    for (index, line) in file.text.lines().enumerate() {
        if let Some((from, to)) = line.trim().split_once(" --> ") {
            first_line = if first_line == 0 { index + 1 } else { first_line };
            drawn.entry(node(from)).or_default().insert(node(to));
        }
    }
    if drawn.is_empty() {
        return;
    }
    let names: BTreeMap<&str, &str> = workspace
        .packages
        .iter()
        .map(|it| (it.library.as_str(), it.directory.rsplit('/').next().unwrap_or_default()))
        .collect();
    let mut real: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for package in &workspace.packages {
        let of = names[package.library.as_str()];
        let dependencies = package.dependencies("dependencies");
        let ours = dependencies.keys().filter_map(|it| names.get(it.as_str()).copied());
        real.entry(of).or_default().extend(ours);
    }
    for (from, to) in drawn.iter().flat_map(|(from, to)| to.iter().map(move |to| (*from, *to))) {
        if !real.get(from).is_some_and(|it| it.contains(to)) {
            report(
                first_line,
                format!("draws {from} --> {to}, but {from} does not depend on {to}"),
            );
        }
    }
    for (from, to) in real.iter().flat_map(|(from, to)| to.iter().map(move |to| (*from, *to))) {
        if !policy.unshipped.contains(&from) && !leads(&drawn, from, to) {
            report(first_line, format!("does not draw {from} --> {to}, a dependency"));
        }
    }
}

/// Returns the id of a diagram node, without its label.
fn node(text: &str) -> &str {
    text.split('[').next().unwrap_or(text).trim()
}

fn leads(drawn: &BTreeMap<&str, BTreeSet<&str>>, from: &str, to: &str) -> bool {
    drawn.get(from).is_some_and(|next| {
        next.contains(to) || next.iter().any(|between| leads(drawn, between, to))
    })
}
