//! Checks for retired words, and for doc comments without content.

use std::collections::BTreeSet;

use crate::finding::{Finding, Rule};
use crate::lexed::{Kind, Lexed};
use crate::policy::Policy;
use crate::workspace::{File, Workspace};

/// A doc comment that consists only of these words says nothing.
const EMPTY: [&str; 19] = [
    "by", "for", "from", "how", "it", "of", "that", "these", "this", "those", "to", "what", "when",
    "where", "which", "who", "whom", "whose", "why",
];

pub(super) fn check(workspace: &Workspace, policy: &Policy, findings: &mut BTreeSet<Finding>) {
    for file in workspace.files.values() {
        if policy.unchecked_text.iter().any(|it| file.path.contains(it)) {
            continue;
        }
        // Searching each line for every word would take most of the linter's time.
        let whole = file.text.to_lowercase();
        let applies = |under: &[&str]| under.iter().any(|under| file.path.starts_with(under));
        let present = policy.words.iter().filter(|it| applies(it.under) && whole.contains(it.word));
        let present = Vec::from_iter(present);
        for (line, text) in prose(file) {
            let text = text.to_lowercase();
            for word in &present {
                if contains(&text, word.word) {
                    let message = format!("says {:?}: write {}", word.word, word.instead);
                    let file = file.path.clone();
                    findings.insert(Finding { file, line, rule: Rule::Words, message });
                }
            }
        }
        if let Some(lexed) = &file.lexed {
            check_docs(file, lexed, findings);
        }
    }
}

/// Returns the prose of a file by line: Rust comments and string literals, or Markdown outside code
/// blocks.
fn prose(file: &File) -> Vec<(usize, &str)> {
    if let Some(lexed) = &file.lexed {
        let comments = lexed.comments.iter().map(|it| (it.line, it.text.as_str()));
        // A literal without a space is a name, which may be part of a released interface.
        let messages = lexed.tokens.iter().filter_map(|token| match &token.kind {
            Kind::Literal(text) if text.contains(' ') && !lexed.is_doc_comment(token.line) => {
                Some((token.line, text.as_str()))
            }
            _ => None,
        });
        return comments.chain(messages).collect();
    }
    if !file.path.ends_with(".md") {
        return Vec::new();
    }
    let mut in_code = false;
    let mut lines = Vec::new();
    for (index, line) in file.text.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            in_code = !in_code;
        } else if !in_code {
            lines.push((index + 1, line));
        }
    }
    lines
}

/// Whether `text` contains `word` as a whole word, other than as an identifier in backticks.
fn contains(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(at, _)| {
        let is_letter = |it: char| it.is_alphanumeric() || "_-=`".contains(it);
        let before = text[..at].chars().next_back();
        let after = text[at + word.len()..].chars().next();
        !before.is_some_and(is_letter) && !after.is_some_and(is_letter)
    })
}

/// Reports one-line doc comments without content, such as `Which.` or `To whom.`
fn check_docs(file: &File, lexed: &Lexed, findings: &mut BTreeSet<Finding>) {
    let docs: Vec<_> = lexed.comments.iter().filter(|it| it.is_doc).collect();
    for (index, doc) in docs.iter().enumerate() {
        let is_near = |other: Option<&&&crate::lexed::Comment>| {
            other.is_some_and(|it| it.line.abs_diff(doc.line) == 1)
        };
        let is_alone = !is_near(docs.get(index + 1).as_ref())
            && !is_near(index.checked_sub(1).and_then(|before| docs.get(before)).as_ref());
        let said = doc.text.trim().trim_end_matches('.').to_lowercase();
        let is_empty = said.split(' ').all(|word| EMPTY.contains(&word));
        if is_alone && is_empty {
            findings.insert(Finding {
                file: file.path.clone(),
                line: doc.line,
                rule: Rule::EmptyDocs,
                message: format!("says only {:?}: describe the item", doc.text.trim()),
            });
        }
    }
}
