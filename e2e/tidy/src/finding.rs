//! The rules, and the report of a violation.

use std::fmt;

/// The rules, in the order in which CONTRIBUTING.md lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// A module uses only modules declared above it.
    ModuleOrder,
    /// Files have no dependency cycle.
    NoCycle,
    /// Pure crates name no clock, file, socket, thread, environment, randomness or default hasher.
    Purity,
    /// Every declared dependency is used.
    Dependencies,
    /// Every file of a crate is a module of it, and opens with `//!`.
    ModuleDocs,
    /// A file stays within the line limit.
    FileLength,
    /// Code and comments end at the margin.
    Margin,
    /// Names, comments, messages and documents use no retired word or abbreviation.
    Words,
    /// A doc comment has content.
    EmptyDocs,
    /// The repository has no unfinished code and no machine-specific path.
    Leftovers,
    /// Links and the paths that releases print resolve. The table of contents lists every page,
    /// and no two pages share a title.
    Links,
    /// The paths, modules and diagram in the architecture documents match the code.
    Map,
    /// Every exception in the policy suppresses at least one finding.
    Exceptions,
}

impl Rule {
    /// Returns the name that findings show.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ModuleOrder => "module order",
            Self::NoCycle => "no cycle",
            Self::Purity => "purity",
            Self::Dependencies => "dependencies",
            Self::ModuleDocs => "module docs",
            Self::FileLength => "file length",
            Self::Margin => "margin",
            Self::Words => "words",
            Self::EmptyDocs => "empty docs",
            Self::Leftovers => "leftovers",
            Self::Links => "links",
            Self::Map => "map",
            Self::Exceptions => "exceptions",
        }
    }
}

/// One violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The file, relative to the root of the workspace.
    pub file: String,
    /// The 1-based line number, or 0 for the whole file.
    pub line: usize,
    /// The violated rule.
    pub rule: Rule,
    /// What is wrong and what to do about it.
    pub message: String,
}

/// Formats as `file:line: rule: message`, so that an editor can jump to the line.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, line, rule, message } = self;
        match line {
            0 => write!(f, "{file}: {}: {message}", rule.name()),
            _ => write!(f, "{file}:{line}: {}: {message}", rule.name()),
        }
    }
}
