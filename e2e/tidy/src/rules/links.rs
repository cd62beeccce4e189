//! Checks the links between documents, and the manual's table of contents and titles.

use std::collections::{BTreeMap, BTreeSet};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::finding::{Finding, Rule};
use crate::modules::joined;
use crate::policy::Policy;
use crate::workspace::{File, Workspace};

/// The directory that mdBook builds.
const MANUAL: &str = "docs/";
/// mdBook builds only the pages that this file lists.
const SUMMARY: &str = "docs/SUMMARY.md";
/// mdBook's settings, with the redirects for pages that have moved.
const BOOK: &str = "book.toml";

/// A link to a file of the repository.
struct Link {
    line: usize,
    /// The destination as it is written.
    text: String,
    /// The destination, relative to the workspace root.
    path: String,
    anchor: Option<String>,
}

pub(super) fn check(workspace: &Workspace, policy: &Policy, findings: &mut BTreeSet<Finding>) {
    let listed: Option<BTreeSet<String>> = workspace
        .files
        .get(SUMMARY)
        .map(|file| links(file).into_iter().map(|it| it.path).collect());
    for file in workspace.files.values() {
        let mut report = |line, message| {
            findings.insert(Finding { file: file.path.clone(), line, rule: Rule::Links, message });
        };
        if file.path.ends_with(".md") {
            check_links(workspace, file, &mut report);
            let is_unlisted = listed.as_ref().is_some_and(|it| !it.contains(&file.path));
            if is_page(file) && is_unlisted && !is_redirected(workspace, file) {
                report(0, format!("is missing from {SUMMARY}, so mdBook does not build it"));
            }
        } else if !policy.unchecked_text.iter().any(|it| file.path.contains(it)) {
            check_citations(workspace, file, &mut report);
        }
    }
    check_titles(workspace, findings);
    check_printed_pages(workspace, policy, findings);
}

fn is_page(file: &File) -> bool {
    file.path.starts_with(MANUAL) && file.path.ends_with(".md") && file.path != SUMMARY
}

/// Whether the built manual has a redirect in place of `page`, which then only names its successor.
fn is_redirected(workspace: &Workspace, page: &File) -> bool {
    let name = page.path.trim_start_matches(MANUAL).trim_end_matches(".md");
    let entry = format!("\n\"/{name}.html\" = ");
    workspace.files.get(BOOK).is_some_and(|book| book.text.contains(&entry))
}

/// Checks that the title of each page is unique, because search results show only the title.
fn check_titles(workspace: &Workspace, findings: &mut BTreeSet<Finding>) {
    let mut paths_by_title = BTreeMap::new();
    for page in workspace.files.values().filter(|file| is_page(file)) {
        let title = page.text.lines().next().unwrap_or_default().to_lowercase();
        if let Some(other) = paths_by_title.insert(title, &page.path) {
            let message = format!("has the same title as {other}: rename one of them");
            findings.insert(Finding {
                file: page.path.clone(),
                line: 1,
                rule: Rule::Links,
                message,
            });
        }
    }
}

/// Checks the paths that released programs print, which no later change can correct.
fn check_printed_pages(workspace: &Workspace, policy: &Policy, findings: &mut BTreeSet<Finding>) {
    for printed in policy.printed_pages.lines().filter(|line| !line.starts_with('#')) {
        let (path, anchor) = printed.split_once('#').unwrap_or((printed, ""));
        let has_anchor = |page: &File| anchor.is_empty() || anchors(page).contains(anchor);
        if !workspace.files.get(path).is_some_and(has_anchor) {
            let message = format!(
                "a release prints {printed}, which does not exist: keep it, with a link to its text"
            );
            findings.insert(Finding { file: path.to_owned(), line: 0, rule: Rule::Links, message });
        }
    }
}

fn check_links(workspace: &Workspace, file: &File, report: &mut impl FnMut(usize, String)) {
    for Link { line, text, path, anchor } in links(file) {
        if !workspace.has(&path) {
            report(line, format!("links to {text}, which does not exist"));
        } else if file.path.starts_with(MANUAL) && !path.starts_with(MANUAL) {
            report(line, format!("links to {text}, which is not part of the built manual"));
        } else if let (Some(anchor), Some(page)) = (anchor, workspace.files.get(&path))
            && !anchors(page).contains(&anchor)
        {
            report(line, format!("links to {text}, but {path} has no such heading"));
        }
    }
}

/// Checks the manual pages that messages and comments cite by path.
fn check_citations(workspace: &Workspace, file: &File, report: &mut impl FnMut(usize, String)) {
    for (index, line) in file.text.lines().enumerate() {
        let words = line.split(|it: char| !it.is_alphanumeric() && !"/-_.".contains(it));
        for path in words.map(|word| word.trim_end_matches('.')) {
            if path.starts_with(MANUAL) && path.ends_with(".md") && !workspace.has(path) {
                report(index + 1, format!("cites {path}, which does not exist"));
            }
        }
    }
}

fn links(file: &File) -> Vec<Link> {
    let directory = file.path.rsplit_once('/').map_or("", |(directory, _)| directory);
    let mut links = Vec::new();
    for (event, range) in Parser::new_ext(&file.text, Options::ENABLE_TABLES).into_offset_iter() {
        let Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) = event else {
            continue;
        };
        if dest_url.contains("://") {
            continue;
        }
        let (path, anchor) = match dest_url.split_once('#') {
            Some((path, anchor)) => (path, Some(anchor.to_owned())),
            None => (&*dest_url, None),
        };
        links.push(Link {
            line: file.text[..range.start].matches('\n').count() + 1,
            text: dest_url.to_string(),
            path: if path.is_empty() { file.path.clone() } else { joined(directory, path) },
            anchor,
        });
    }
    links
}

/// Returns the anchors that GitHub and mdBook give to the headings of a page.
fn anchors(page: &File) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    let mut anchor = String::new();
    for event in Parser::new(&page.text) {
        match event {
            Event::Start(Tag::Heading { .. }) => anchor.clear(),
            Event::Text(text) | Event::Code(text) => {
                let text = text.to_lowercase().replace(' ', "-");
                anchor.extend(text.chars().filter(|it| it.is_alphanumeric() || "-_".contains(*it)));
            }
            Event::End(TagEnd::Heading(_)) => {
                anchors.insert(anchor.clone());
            }
            _ => {}
        }
    }
    anchors
}
