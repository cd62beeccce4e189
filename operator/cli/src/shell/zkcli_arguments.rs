//! Checks a command's arguments as Apache ZooKeeper 3.9's zkCli does, with the same messages.

use std::path::Path;

use super::words;
use crate::data::acl_text;

/// How zkCli reports a problem. It exits with 0 after some of them.
#[derive(Debug)]
pub(super) enum Report {
    /// Standard error, and the exit code 1.
    Failure(String),
    /// Standard error, and the exit code 127.
    UnknownCommand(String),
    /// Standard error, and the exit code 0.
    Note(String),
    /// Standard output, and the exit code 0.
    Output(String),
}

/// Each command's name, its usage, its options, and the number of arguments that it requires. An
/// option that ends with a colon takes a value.
const COMMANDS: [(&str, &str, &str, usize); 29] = [
    (
        "addWatch",
        "[-m mode] path # optional mode is one of [PERSISTENT, PERSISTENT_RECURSIVE] - default is \
         PERSISTENT_RECURSIVE",
        "m:",
        1,
    ),
    ("addauth", "scheme auth", "", 1),
    ("close", "", "", 0),
    ("config", "[-c] [-w] [-s]", "c w s", 0),
    ("connect", "host:port", "", 0),
    ("create", "[-s] [-e] [-c] [-t ttl] path [data] [acl]", "s e c t:", 1),
    ("delete", "[-v version] path", "v:", 1),
    ("deleteall", "path [-b batch size]", "b:", 1),
    ("delquota", "[-n|-b|-N|-B] path", "n b N B", 1),
    ("exit", "", "", 0),
    (
        "get",
        "[-s] [-w] [-b] [-x] path\n -b   Output data in base64 format\n -s   Print znode stats \
         additionally\n -w   Watch for changes on the znode\n -x   Output data in hexdump format\n",
        "s w b x",
        1,
    ),
    ("getAcl", "[-s] path", "s", 1),
    ("getAllChildrenNumber", "path", "", 1),
    ("getEphemerals", "path", "", 0),
    ("history", "", "", 0),
    ("listquota", "path", "", 1),
    ("ls", "[-s] [-w] [-R] path", "s w R", 1),
    ("printwatches", "on|off", "", 0),
    ("quit", "", "", 0),
    (
        "reconfig",
        "[-s] [-v version] [[-file path] | [-members serverID=host:port1:port2;port3[,...]*]] | \
         [-add serverId=host:port1:port2;port3[,...]]* [-remove serverId[,...]*]",
        "s v: file: members: add: remove:",
        0,
    ),
    ("redo", "cmdno", "", 0),
    ("removewatches", "path [-c|-d|-a] [-l]", "c d p r a l", 1),
    (
        "set",
        "path data [-s] [-v version] [-b]\n -b         Supply data in base64 format\n \
         -s         Print znode stats additionally\n -v <arg>   Set with an expected version\n",
        "s v: b",
        2,
    ),
    ("setAcl", "[-s] [-v version] [-R] path acl", "s v: R", 2),
    ("setquota", "-n|-b|-N|-B val path", "n: b: N: B:", 1),
    ("stat", "[-w] path", "w", 1),
    ("sync", "path", "", 1),
    ("version", "", "", 0),
    ("whoami", "", "", 0),
];

/// The package of the exceptions that zkCli prints for a bad option.
const PARSER: &str = "org.apache.commons.cli";

/// The largest TTL that an ephemeral owner can hold.
const TTL_MAX_MS: i64 = (1 << 40) - 1;

/// A line, split into options and arguments as zkCli splits it.
#[derive(Debug, Default)]
pub(super) struct Call<'a> {
    pub(super) name: &'a str,
    /// `None` if zkCli has no such command.
    usage: Option<&'static str>,
    required: usize,
    /// The name and the value of each option.
    options: Vec<(&'a str, &'a str)>,
    arguments: Vec<&'a str>,
    /// The exception for the first option that zkCli refuses.
    bad_option: Option<String>,
}

impl<'a> Call<'a> {
    pub(super) fn parse(words: &[&'a str]) -> Self {
        let mut words = words.iter().copied();
        let name = words.next().unwrap_or_default();
        let Some(&(_, usage, known, required)) = COMMANDS.iter().find(|it| it.0 == name) else {
            return Self { name, ..Self::default() };
        };
        let is_known = |key: &str| known.split(' ').any(|it| it == key);
        let mut call = Self { name, usage: Some(usage), required, ..Self::default() };
        while let Some(word) = words.next() {
            // The message for an unknown option would quote the password of `addauth`.
            let Some(key) = word.strip_prefix('-').filter(|it| !it.is_empty() && name != "addauth")
            else {
                call.arguments.push(word);
                continue;
            };
            let letters = key.split_inclusive(|_: char| true);
            if key == "-" {
                call.arguments.extend(words.by_ref());
            } else if is_known(&format!("{key}:")) {
                match words.next() {
                    Some(value) => call.options.push((key, value)),
                    None => call.refuse("MissingArgument", "Missing argument for option", key),
                }
            } else if letters.clone().all(is_known) {
                call.options.extend(letters.map(|letter| (letter, "")));
            } else {
                call.refuse("UnrecognizedOption", "Unrecognized option", word);
            }
        }
        call
    }

    fn refuse(&mut self, kind: &str, text: &str, option: &str) {
        self.bad_option.get_or_insert(format!("{PARSER}.{kind}Exception: {text}: {option}"));
    }

    fn value(&self, key: &str) -> Option<&'a str> {
        self.options.iter().find(|it| it.0 == key).map(|it| it.1)
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.value(key).is_some()
    }

    /// Returns the znode that the command names.
    pub(super) fn path(&self) -> Option<&'a str> {
        let has_path = self.name != "reconfig" && self.usage.is_some_and(|it| it.contains("path"));
        self.arguments.first().copied().filter(|_| has_path)
    }

    /// Returns why zkCli would not run the line. A command or an option that only `zab shell` has
    /// is allowed if `is_parsed` says that the shell has understood the line.
    pub(super) fn check(&self, is_parsed: bool) -> Option<Report> {
        let Some(usage) = self.usage else {
            return (!is_parsed).then(|| self.unknown_command());
        };
        if let Some(exception) = &self.bad_option {
            return (!is_parsed).then(|| Report::Failure(exception.clone()));
        }
        if self.name == "setquota" && self.options.is_empty() {
            return Some(Report::Failure(format!(
                "{PARSER}.MissingOptionException: Missing required option: [-n num soft quota, \
                 -b bytes soft quota, -N num hard quota, -B bytes hard quota]"
            )));
        }
        let is_refused = match self.name {
            "addWatch" => !is_parsed && self.path().is_none_or(tree::path::is_valid),
            "reconfig" => !["file", "members", "add", "remove"].iter().any(|key| self.has(key)),
            "version" => !is_parsed,
            _ => false,
        };
        if is_refused || self.arguments.len() < self.required {
            return Some(Report::Failure(format!("{} {usage}", self.name)));
        }
        let quota = self.quota_problem().map(|text| Report::Note(text.to_owned()));
        let option = || self.option_problem().map(Report::Failure);
        let acl = || self.acl_problem().map(Report::Failure);
        quota.or_else(option).or_else(|| self.path_problem()).or_else(acl)
    }

    /// Returns the report of `listquota` or `delquota` for a znode without a quota.
    pub(super) fn missing_quota(&self) -> Option<Report> {
        let path = self.path()?;
        match self.name {
            "listquota" => Some(Report::Note(format!("quota for {path} does not exist."))),
            "delquota" => Some(Report::Output(format!("Quota does not exist for {path}"))),
            _ => None,
        }
    }

    fn unknown_command(&self) -> Report {
        let lines = COMMANDS.map(|(name, usage, ..)| {
            format!("\t{name} {}\n", usage.lines().next().unwrap_or_default())
        });
        let name = if words::is_secret(self.name) { "(secret)" } else { self.name };
        Report::UnknownCommand(format!(
            "ZooKeeper -server host:port -client-configuration properties-file cmd args\n\
             {}Command not found: Command not found {name}",
            lines.concat()
        ))
    }

    fn quota_problem(&self) -> Option<&'static str> {
        if self.name != "setquota" {
            return None;
        }
        if self.path()?.starts_with(tree::path::QUOTA) {
            return Some("cannot set a quota under the path: /zookeeper/quota");
        }
        self.options.iter().find_map(|&(key, value)| match (key, value.parse::<i64>()) {
            (_, Err(_)) => Some("NumberFormatException happens when parsing the option value"),
            ("n" | "N", Ok(..=0)) => Some("the num quota must be greater than zero"),
            (_, Ok(..=-1)) => Some("the bytes quota must be greater than or equal to zero"),
            _ => None,
        })
    }

    fn option_problem(&self) -> Option<String> {
        let has = |key: &str| self.has(key);
        let is_malformed = |key: &str, radix: u32| {
            self.value(key).is_some_and(|it| i64::from_str_radix(it, radix).is_err())
        };
        let ttl_ms = self.value("t").and_then(|it| it.parse::<i64>().ok());
        let text = match self.name {
            "create" if has("c") && (has("e") || has("s")) => {
                "-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential."
            }
            "create" if is_malformed("t", 10) => "-t argument must be a long value",
            "create" if has("t") && has("e") => "TTLs cannot be used with Ephemeral znodes",
            "create" if has("t") && has("c") => "TTLs cannot be used with Container znodes",
            "create" if ttl_ms.is_some_and(|it| !(1..=TTL_MAX_MS).contains(&it)) => {
                return Some(format!(
                    "ttl must be positive and cannot be larger than: {TTL_MAX_MS}"
                ));
            }
            "deleteall" if is_malformed("b", 10) => "-b argument must be an int value",
            "reconfig" if is_malformed("v", 16) => {
                "-v must be followed by a long (configuration version)"
            }
            "reconfig" if (has("file") || has("members")) && (has("add") || has("remove")) => {
                "Can't use -file or -members together with -add or -remove (mixing incremental \
                 and non-incremental modes is not allowed)"
            }
            "reconfig" if has("file") && has("members") => {
                "Can't use -file and -members together (conflicting non-incremental modes)"
            }
            _ => {
                let file = self.value("file").filter(|file| !Path::new(file).exists())?;
                return Some(format!("Error processing {file}{file} (No such file or directory)"));
            }
        };
        Some(text.to_owned())
    }

    fn path_problem(&self) -> Option<Report> {
        let suffix = if self.name == "create" && self.has("s") { "1" } else { "" };
        let path = format!("{}{suffix}", self.path()?);
        if tree::path::is_valid(&path) {
            return None;
        }
        Some(Report::Failure(match path.strip_prefix('/') {
            None if path.is_empty() => "Path length must be > 0".to_owned(),
            // The commands for quotas check the path only with their prefix.
            None => match self.missing_quota() {
                Some(report) => return Some(report),
                None => "Path must start with / character".to_owned(),
            },
            Some(_) if path.ends_with('/') => "Path must not end with / character".to_owned(),
            Some(names) => {
                format!("Invalid path string \"{path}\" caused by {}", name_problem(names)?)
            }
        }))
    }

    /// zkCli leaves out the malformed parts of an ACL. The shell refuses the whole ACL.
    fn acl_problem(&self) -> Option<String> {
        let (position, extra) = match self.name {
            "create" => (2, "KeeperErrorCode = InvalidACL\n"),
            "setAcl" => (1, ""),
            _ => return None,
        };
        let acl = self.arguments.get(position).filter(|acl| acl_text::parse(acl).is_err())?;
        let problem = |entry: &str| match entry.split_once(':').and_then(|it| it.1.rsplit_once(':'))
        {
            None => Some(format!("{entry} does not have the form scheme:id:perm\n")),
            Some((_, letters)) => {
                let letter = letters.chars().find(|letter| !"cdrwa".contains(*letter))?;
                Some(format!("Unknown perm type: {letter}\n"))
            }
        };
        let lines: String = acl.split(',').filter_map(problem).collect();
        Some(format!("{lines}{extra}Acl is not valid : null"))
    }
}

/// Returns the first error in the part of a path after its first slash, with the error's position.
fn name_problem(names: &str) -> Option<String> {
    let mut start = 1;
    for name in names.split('/') {
        let is_invalid = |character: char| !tree::path::is_valid(&format!("/a{character}"));
        let (reason, offset) = match (name, name.chars().position(is_invalid)) {
            ("", _) => ("empty node name specified", 0),
            ("." | "..", _) => ("relative paths not allowed", name.len() - 1),
            (_, Some(offset)) => ("invalid character", offset),
            (_, None) => {
                start += name.chars().count() + 1;
                continue;
            }
        };
        return Some(format!("{reason} @{}", start + offset));
    }
    None
}
