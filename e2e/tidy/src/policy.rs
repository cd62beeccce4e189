//! The settings of the rules: pure crates, limits, word lists and exceptions.

use crate::finding::Rule;
use crate::vocabulary::{WORDS, Word};

/// The limits and lists that the rules use.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// Crates that do no I/O and are deterministic.
    pub pure: &'static [Pure],
    /// The prefixes of the standard library paths that pure crates may use.
    pub pure_std: &'static [&'static str],
    /// Functions that pure crates may not call, as (last path segment, what the function reads).
    pub pure_calls: &'static [(&'static str, &'static str)],
    /// Identifiers that pure crates may not contain, as (identifier, what it would introduce).
    pub pure_words: &'static [(&'static str, &'static str)],
    /// The maximum number of characters in a line.
    pub line_chars_max: usize,
    /// The maximum number of lines in a file.
    pub file_lines_max: usize,
    /// Files that may be longer, each with its own limit.
    pub long_files: &'static [(&'static str, usize)],
    /// Abbreviations that names may not contain, each with its replacement.
    pub abbreviations: &'static [(&'static str, &'static str)],
    /// Names that may contain an abbreviation because another project chose them.
    pub foreign_names: &'static [&'static str],
    /// Words that comments, string literals and documents may not contain.
    pub words: &'static [Word],
    /// The prefixes of machine-specific paths.
    pub machine_paths: &'static [&'static str],
    /// Parts of the paths that the text rules skip: the word lists and the recorded releases.
    pub unchecked_text: &'static [&'static str],
    /// The path prefixes of documents in which every path and module name in backticks must exist.
    pub maps: &'static [&'static str],
    /// The paths in the manual that releases print, one per line, each with an optional anchor.
    pub printed_pages: &'static str,
    /// The crates that no release ships, by directory name. The dependency diagram omits them.
    pub unshipped: &'static [&'static str],
    /// The accepted violations.
    pub exceptions: &'static [Exception],
}

/// A pure crate.
#[derive(Clone, Copy, Debug)]
pub struct Pure {
    /// The crate's directory.
    pub directory: &'static str,
    /// The only dependencies that the crate may have.
    pub dependencies: &'static [&'static str],
}

/// Exempts files from a rule.
#[derive(Clone, Copy, Debug)]
pub struct Exception {
    /// The rule that does not apply.
    pub rule: Rule,
    /// The path prefix of the exempt files.
    pub under: &'static str,
}

impl Policy {
    /// Returns this repository's policy.
    #[must_use]
    pub fn of_this_repository() -> Self {
        Self {
            pure: PURE,
            pure_std: PURE_STD,
            // The allowed dependencies have these impure functions.
            pure_calls: &[("now", "a clock"), ("system", "the time zone of the host")],
            pure_words: PURE_WORDS,
            // Equal to `max_width` in rustfmt.toml.
            line_chars_max: 100,
            file_lines_max: 600,
            long_files: &[],
            abbreviations: ABBREVIATIONS,
            foreign_names: &[
                "Addr",
                "local_addr",
                "num_children",
                "zoo_cfg",
                "ZOO_CFG_KEY",
                "DYNAMIC_CFG_KEY",
            ],
            words: WORDS,
            machine_paths: &["/home/", "/root/", "/work/", "/Users/"],
            unchecked_text: &["e2e/tidy/", "operator/tests/released/"],
            maps: &["ARCHITECTURE.md", "CONTRIBUTING.md", "docs/internals/", "e2e/README.md"],
            printed_pages: include_str!("printed_pages.txt"),
            unshipped: &["bench", "e2e", "fuzz", "sim", "testkit", "tidy", "workload"],
            exceptions: EXCEPTIONS,
        }
    }
}

const PURE: &[Pure] = &[
    Pure { directory: "server/jute", dependencies: &["bytes", "thiserror"] },
    Pure { directory: "server/api", dependencies: &["jute", "serde", "serde_json", "thiserror"] },
    Pure { directory: "server/zab", dependencies: &["bytes"] },
    Pure {
        directory: "server/tree",
        dependencies: &[
            "jute",
            "base64",
            "bytes",
            "crc32fast",
            "foldhash",
            "hashbrown",
            "imbl",
            "parking_lot",
            "sha1",
            "sha2",
            "sha3",
            "subtle",
        ],
    },
    Pure { directory: "server/membership", dependencies: &["jute", "zab", "bytes"] },
    Pure {
        directory: "server/replica",
        dependencies: &[
            "jute",
            "membership",
            "tree",
            "zab",
            "bytes",
            "hmac",
            "sasl",
            "secrecy",
            "sha2",
            "subtle",
        ],
    },
    Pure { directory: "server/relay", dependencies: &["jute", "sasl", "bytes", "secrecy"] },
    // The store does file I/O, but the driver that drives it does not.
    Pure {
        directory: "server/driver",
        dependencies: &[
            "jute",
            "membership",
            "replica",
            "store",
            "tree",
            "zab",
            "bytes",
            "secrecy",
            "snap",
            "thiserror",
        ],
    },
    Pure {
        directory: "operator/crd",
        dependencies: &[
            "hex",
            "k8s_openapi",
            "kube_core",
            "kube_derive",
            "schemars",
            "serde",
            "serde_json",
            "serde_saphyr",
            "sha1",
        ],
    },
    Pure {
        directory: "operator/planner",
        dependencies: &[
            "api",
            "crd",
            "jiff",
            "k8s_openapi",
            "kube_core",
            "serde",
            "serde_json",
            "strsim",
            "thiserror",
        ],
    },
];

const PURE_STD: &[&str] = &[
    "borrow",
    "cmp",
    "collections::BTreeMap",
    "collections::BTreeSet",
    "collections::VecDeque",
    "collections::btree_map",
    "error::Error",
    "fmt",
    "hash::BuildHasher",
    "hash::Hash",
    "hash::Hasher",
    "hint::black_box",
    "iter",
    "mem",
    "net::IpAddr",
    "net::Ipv4Addr",
    "net::Ipv6Addr",
    "num",
    "ops",
    "slice",
    "str",
    "sync::Arc",
    "sync::atomic",
    "sync::Weak",
    "time::Duration",
];

const PURE_WORDS: &[(&str, &str)] = &[
    ("RandomState", "a hasher that differs from run to run"),
    ("DefaultHasher", "a hasher that may differ from version to version"),
    ("SeedableRandomState", "a hasher that differs from run to run"),
    ("thread_local", "thread-local state"),
    ("println", "console output"),
    ("eprintln", "console output"),
    ("print", "console output"),
    ("eprint", "console output"),
    ("async", "asynchronous I/O"),
    ("extern", "foreign code that this rule cannot check"),
];

/// Common abbreviations. Names spell their words out.
const ABBREVIATIONS: &[(&str, &str)] = &[
    ("addr", "address"),
    ("arr", "what it holds"),
    ("attr", "attribute"),
    ("buf", "buffer, or what it holds"),
    ("cb", "callback"),
    ("cfg", "config"),
    ("cmd", "command"),
    ("cnt", "count"),
    ("conn", "connection"),
    ("cur", "current"),
    ("curr", "current"),
    ("desc", "description"),
    ("elem", "element"),
    ("evt", "event"),
    ("idx", "index"),
    ("mgr", "what it does"),
    ("msg", "message"),
    ("msgs", "messages"),
    ("num", "count, followed by the unit"),
    ("pkt", "packet"),
    ("prev", "previous"),
    ("proto", "protocol"),
    ("ptr", "pointer"),
    ("req", "request"),
    ("resp", "response"),
    ("ret", "what it is"),
    ("rsp", "response"),
    ("srv", "server"),
    ("sz", "bytes, as in `frame_bytes`"),
    ("tmp", "what it is"),
    ("val", "value"),
];

const EXCEPTIONS: &[Exception] = &[
    // The allocator crate sets its own lints, because the workspace lints forbid `unsafe`.
    Exception { rule: Rule::Dependencies, under: "server/allocator/Cargo.toml" },
    // The exhaustive check is compiled only for tests.
    Exception { rule: Rule::Purity, under: "server/zab/src/checker/" },
];
