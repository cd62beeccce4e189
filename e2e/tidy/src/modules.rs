//! Builds each crate's module tree and finds the references between its modules.

use std::collections::BTreeMap;

use crate::lexed::{Kind, NamedPath, Token, paths_at};
use crate::workspace::{Package, Workspace};

/// The segments of a module's path below the crate root. The root's path is empty.
pub type ModulePath = Vec<String>;

/// The longest chain of re-exports that is followed. A longer chain is assumed to be a cycle.
const IMPORTS_MAX: usize = 16;

/// A module, in a file of its own or inline.
#[derive(Debug, Default)]
pub struct Module {
    /// The file that contains the module.
    pub file: String,
    /// Whether the module is under `#[cfg(test)]`.
    pub in_test: bool,
    /// The submodules, in order of declaration.
    pub children: Vec<String>,
    /// The imported names, each with the path that it refers to.
    pub names: BTreeMap<String, Vec<String>>,
    /// All paths that the module uses.
    pub named: Vec<NamedPath>,
}

/// A library, binary or test crate.
#[derive(Debug, Default)]
pub struct Crate {
    /// All modules, including the root.
    pub modules: BTreeMap<ModulePath, Module>,
    /// Declared modules whose file is missing, as (declaring file, line, expected file).
    pub missing: Vec<(String, usize, String)>,
}

/// A reference from one module to another.
#[derive(Clone, Debug)]
pub struct Use<'a> {
    /// The module that contains the reference.
    pub from: &'a ModulePath,
    /// The referenced module.
    pub to: ModulePath,
    /// The line in the file of `from`.
    pub line: usize,
    /// Whether the reference is in test code.
    pub in_test: bool,
}

/// All crates of a package.
#[must_use]
pub fn crates_of(workspace: &Workspace, package: &Package) -> Vec<Crate> {
    let is_root = |path: &str| {
        let path = &path[package.directory.len() + 1..];
        let parts: Vec<&str> = path.split('/').collect();
        matches!(
            parts[..],
            ["build.rs"]
                | ["src", "lib.rs" | "main.rs"]
                | ["src", "bin", _]
                | ["src", "bin", _, "main.rs"]
                | ["tests" | "benches" | "examples", _]
                | ["tests" | "benches" | "examples", _, "main.rs"]
        )
    };
    let tests = package.manifest.get("test").and_then(|it| it.as_array());
    let declared: Vec<String> = tests
        .into_iter()
        .flatten()
        .filter_map(|test| Some(joined(&package.directory, test.get("path")?.as_str()?)))
        .collect();
    let files = workspace.rust_files(package, "");
    files
        .filter(|(file, _)| is_root(&file.path) || declared.contains(&file.path))
        .map(|(file, _)| read(workspace, &file.path))
        .collect()
}

/// Reads the crate whose root file is `root`.
pub(crate) fn read(workspace: &Workspace, root: &str) -> Crate {
    let mut found = Crate::default();
    let directory = root.rsplit_once('/').map_or("", |(directory, _)| directory);
    let place = Location { path: Vec::new(), file: root, directory, in_test: false };
    read_file(workspace, &place, &mut found);
    found
}

/// The location of a module.
struct Location<'a> {
    path: ModulePath,
    file: &'a str,
    /// The directory that holds the files of its submodules.
    directory: &'a str,
    in_test: bool,
}

fn read_file(workspace: &Workspace, place: &Location<'_>, found: &mut Crate) {
    if let Some(lexed) = workspace.files.get(place.file).and_then(|file| file.lexed.as_ref()) {
        read_tokens(workspace, place, &lexed.tokens, found);
    }
}

fn read_tokens(workspace: &Workspace, place: &Location<'_>, tokens: &[Token], found: &mut Crate) {
    let mut module =
        Module { file: place.file.to_owned(), in_test: place.in_test, ..Module::default() };
    let mut at = 0;
    while at < tokens.len() {
        if let Some((name, next)) = declaration(tokens, at) {
            module.children.push(name.to_owned());
            at = read_child(workspace, place, tokens, (at, name), found).unwrap_or(next);
        } else if let Some((paths, next)) = paths_at(tokens, at) {
            for path in paths.iter().filter(|it| it.is_import) {
                let name = path.alias.as_ref().or(path.parts.last());
                // `a::{self}` imports `a`.
                let is_self =
                    path.parts.len() > 1 && path.parts.last().is_some_and(|it| it == "self");
                let parts = &path.parts[..path.parts.len() - usize::from(is_self)];
                let name = if is_self { path.alias.as_ref().or(parts.last()) } else { name };
                if let Some(name) = name {
                    module.names.insert(name.clone(), parts.to_vec());
                }
            }
            module.named.extend(paths);
            at = next.max(at + 1);
        } else {
            at += 1;
        }
    }
    found.modules.insert(place.path.clone(), module);
}

/// Matches `mod name` at this token. Returns the name and the index of the next token.
fn declaration(tokens: &[Token], at: usize) -> Option<(&str, usize)> {
    (tokens[at].kind.word()? == "mod").then_some(())?;
    let name = tokens.get(at + 1)?.kind.word()?;
    let opens = matches!(tokens.get(at + 2)?.kind, Kind::Punct(';') | Kind::Open('{'));
    opens.then_some((name, at + 2))
}

/// Reads the module declared at a token. For an inline module, returns the index after its body.
fn read_child(
    workspace: &Workspace,
    place: &Location<'_>,
    tokens: &[Token],
    (at, name): (usize, &str),
    found: &mut Crate,
) -> Option<usize> {
    let mut path = place.path.clone();
    path.push(name.to_owned());
    let in_test = place.in_test || tokens[at].in_test;
    let directory = format!("{}/{name}", place.directory);
    if tokens[at + 2].kind == Kind::Open('{') {
        let end = end_of_group(tokens, at + 2);
        let child = Location { path, file: place.file, directory: &directory, in_test };
        read_tokens(workspace, &child, &tokens[at + 3..end], found);
        return Some(end + 1);
    }
    let own = format!("{directory}.rs");
    let (file, directory) = match path_attribute(tokens, at) {
        Some(written) => {
            let beside = place.file.rsplit_once('/').map_or("", |(directory, _)| directory);
            let file = joined(beside, &written);
            // The submodules of a `#[path]` module are in the same directory as its file.
            let directory = file.rsplit_once('/').map_or("", |(directory, _)| directory).to_owned();
            (file, directory)
        }
        None if workspace.files.contains_key(&own) => (own, directory),
        None => (format!("{directory}/mod.rs"), directory),
    };
    if !workspace.files.contains_key(&file) {
        found.missing.push((place.file.to_owned(), tokens[at].line, file));
        return None;
    }
    read_file(workspace, &Location { path, file: &file, directory: &directory, in_test }, found);
    None
}

/// Resolves a path relative to a directory, and returns it relative to the workspace root.
#[must_use]
pub fn joined(directory: &str, path: &str) -> String {
    let mut parts: Vec<&str> = directory.split('/').filter(|it| !it.is_empty()).collect();
    for part in path.split('/') {
        match part {
            ".." => drop(parts.pop()),
            "." => {}
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// The file that `#[path = "…"]` names right before a declaration, with or without `pub`.
fn path_attribute(tokens: &[Token], at: usize) -> Option<String> {
    let before = &tokens[at.saturating_sub(12)..at];
    let key = before.iter().rposition(|it| it.kind.word() == Some("path"))?;
    let end = before.iter().rposition(|it| matches!(it.kind, Kind::Punct(';') | Kind::Open('{')));
    if end.is_some_and(|end| end > key) {
        return None;
    }
    match &before.get(key + 2)?.kind {
        Kind::Literal(text) => Some(text.trim_matches('"').to_owned()),
        _ => None,
    }
}

/// The index of the `Close` of the group that opens at `at`.
fn end_of_group(tokens: &[Token], at: usize) -> usize {
    let mut depth = 0_usize;
    for (index, token) in tokens.iter().enumerate().skip(at) {
        match token.kind {
            Kind::Open(_) => depth += 1,
            Kind::Close => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return index;
        }
    }
    tokens.len()
}

impl Crate {
    /// Returns the references between different modules, sorted by the referring module.
    pub fn uses(&self) -> impl Iterator<Item = Use<'_>> {
        self.modules.iter().flat_map(move |(from, module)| {
            module.named.iter().filter_map(move |named| {
                let to = self.resolve(from, &named.parts)?;
                let in_test = module.in_test || named.in_test;
                (to != *from).then_some(Use { from, to, line: named.line, in_test })
            })
        })
    }

    /// Returns the module that defines the path `parts` as written in `from`, following re-exports.
    /// Returns `None` if that module is not in this crate.
    #[must_use]
    pub fn resolve(&self, from: &ModulePath, parts: &[String]) -> Option<ModulePath> {
        self.follow(from, parts, IMPORTS_MAX)
    }

    /// Like [`Self::resolve`], but follows at most `imports` re-exports.
    fn follow(&self, from: &ModulePath, parts: &[String], imports: usize) -> Option<ModulePath> {
        let imports = imports.checked_sub(1)?;
        let module = self.modules.get(from)?;
        let (mut at, mut next) = match parts.first()?.as_str() {
            "crate" => (Vec::new(), 1),
            "self" => (from.clone(), 1),
            "super" => {
                let ups = parts.iter().take_while(|it| *it == "super").count();
                (from[..from.len().checked_sub(ups)?].to_vec(), ups)
            }
            first if module.children.iter().any(|it| it == first) => (from.clone(), 0),
            first => {
                let meant = module.names.get(first)?;
                return self.follow(from, &[meant, &parts[1..]].concat(), imports);
            }
        };
        while let Some(part) = parts.get(next) {
            let module = self.modules.get(&at)?;
            if module.children.contains(part) {
                at.push(part.clone());
                next += 1;
                continue;
            }
            let passed_on = module.names.get(part).filter(|_| at != *from);
            let meant = passed_on.map(|meant| [meant, &parts[next + 1..]].concat());
            return meant.and_then(|meant| self.follow(&at, &meant, imports)).or(Some(at));
        }
        Some(at)
    }
}
