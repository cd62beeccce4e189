//! What the rules are told about a repository: its pure crates, bounds, words and exceptions.

use crate::finding::Rule;

/// The figures and lists that the rules go by.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// Crates that decide and do nothing else.
    pub pure: &'static [Pure],
    /// What pure crates may name of the standard library, as paths of which a longer one is part.
    pub pure_std: &'static [&'static str],
    /// Functions that no pure crate may name, as the ends of paths, each with what it asks.
    pub pure_calls: &'static [(&'static str, &'static str)],
    /// Words that no pure crate may contain, each with what it would bring.
    pub pure_words: &'static [(&'static str, &'static str)],
    /// Characters of the longest line.
    pub line_chars_max: usize,
    /// Lines of the longest file.
    pub file_lines_max: usize,
    /// Files that are longer, each with its bound. They may only become shorter.
    pub long_files: &'static [(&'static str, usize)],
    /// Short forms that no name of ours is made of, each with the word to use.
    pub abbreviations: &'static [(&'static str, &'static str)],
    /// Names that contain such a form because somebody else gave them.
    pub foreign_names: &'static [&'static str],
    /// Words that mean something else, or nothing any more.
    pub words: &'static [Word],
    /// What a path on somebody's machine begins with.
    pub machine_paths: &'static [&'static str],
    /// Folders about which text rules say nothing: they talk about the words themselves.
    pub about_words: &'static [&'static str],
    /// Documents whose every path and module must be there.
    pub maps: &'static [&'static str],
    /// What is known to break a rule.
    pub exceptions: &'static [Exception],
}

/// A pure crate.
#[derive(Clone, Copy, Debug)]
pub struct Pure {
    /// Its folder.
    pub folder: &'static str,
    /// All it may depend on.
    pub dependencies: &'static [&'static str],
}

/// A word that is not used, in comments and documents, in any case.
#[derive(Clone, Copy, Debug)]
pub struct Word {
    /// The word or words.
    pub word: &'static str,
    /// Where: beginnings of paths.
    pub under: &'static [&'static str],
    /// What is said instead, and why.
    pub instead: &'static str,
}

/// Files in which a rule is known to be broken.
#[derive(Clone, Copy, Debug)]
pub struct Exception {
    /// The rule.
    pub rule: Rule,
    /// The beginning of the paths.
    pub under: &'static str,
}

impl Policy {
    /// What holds in this repository.
    #[must_use]
    pub fn of_this_repository() -> Self {
        Self {
            pure: PURE,
            pure_std: PURE_STD,
            // What dependencies that are allowed could ask.
            pure_calls: &[("now", "a clock"), ("system", "the time zone of the host")],
            pure_words: PURE_WORDS,
            // That of rustfmt.toml.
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
            about_words: &["e2e/tidy/"],
            maps: &["ARCHITECTURE.md", "CONTRIBUTING.md"],
            exceptions: EXCEPTIONS,
        }
    }
}

const PURE: &[Pure] = &[
    Pure { folder: "server/jute", dependencies: &["bytes", "thiserror"] },
    Pure { folder: "server/zab", dependencies: &["bytes"] },
    Pure {
        folder: "server/tree",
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
        ],
    },
    Pure { folder: "server/membership", dependencies: &["jute", "zab", "bytes"] },
    Pure {
        folder: "server/replica",
        dependencies: &["jute", "membership", "tree", "zab", "bytes"],
    },
    // The store touches files; what drives it does not.
    Pure {
        folder: "server/shell",
        dependencies: &[
            "jute",
            "membership",
            "replica",
            "store",
            "tree",
            "zab",
            "bytes",
            "thiserror",
        ],
    },
    Pure {
        folder: "operator/planner",
        dependencies: &[
            "jiff",
            "k8s_openapi",
            "kube_core",
            "kube_derive",
            "schemars",
            "serde",
            "serde_json",
            "serde_saphyr",
            "sha1",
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
    "sync::Weak",
    "time::Duration",
];

const PURE_WORDS: &[(&str, &str)] = &[
    ("RandomState", "a hasher that differs from run to run"),
    ("DefaultHasher", "a hasher that may differ from version to version"),
    ("SeedableRandomState", "a hasher that differs from run to run"),
    ("thread_local", "state that belongs to a thread"),
    ("println", "output of its own"),
    ("eprintln", "output of its own"),
    ("print", "output of its own"),
    ("eprint", "output of its own"),
    ("async", "waiting inside a decision"),
    ("extern", "code that nobody can see through"),
];

/// Everything else is written out. These are the short forms that people reach for.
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
    ("num", "count, with the unit behind it"),
    ("pkt", "packet"),
    ("prev", "previous"),
    ("proto", "protocol"),
    ("ptr", "pointer"),
    ("req", "request"),
    ("resp", "response"),
    ("ret", "what it is"),
    ("rsp", "response"),
    ("srv", "server"),
    ("sz", "bytes, with what has them before it"),
    ("tmp", "what it is"),
    ("val", "value"),
];

const EVERYWHERE: &[&str] = &[""];

/// What CONTRIBUTING.md says of names, as far as a word alone is wrong.
const WORDS: &[Word] = &[
    Word {
        word: "term",
        under: &[
            "server/zab/",
            "server/replica/",
            "server/shell/",
            "server/src/",
            "server/sim/",
            "operator/",
            "e2e/src/",
            "docs/",
        ],
        instead: "a leader has an epoch; a term is a summand of the tree's digest",
    },
    Word {
        word: "cluster",
        under: &["server/zab/src/", "server/replica/", "server/shell/", "server/src/"],
        instead: "servers are an ensemble; a cluster is that of Kubernetes",
    },
    Word { word: "hitherto", under: EVERYWHERE, instead: "say so far" },
    Word { word: "whence", under: EVERYWHERE, instead: "say from where" },
    Word { word: "whilst", under: EVERYWHERE, instead: "say while" },
    Word { word: "amongst", under: EVERYWHERE, instead: "say among" },
    Word { word: "thereof", under: EVERYWHERE, instead: "say of it" },
    Word { word: "unto", under: EVERYWHERE, instead: "say to" },
];

/// The allocator's package has lints of its own: those of the workspace forbid `unsafe`.
const EXCEPTIONS: &[Exception] =
    &[Exception { rule: Rule::Dependencies, under: "server/allocator/Cargo.toml" }];
