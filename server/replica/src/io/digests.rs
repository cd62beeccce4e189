//! The messages with which the servers find out whose tree is wrong, and what each one stores.

use zab::{ServerId, Zxid};

/// A message on a link with [`zab::Capabilities::DIGESTS`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DigestMessage {
    /// From the leader, just before UPTODATE: the digest of its tree.
    Expected {
        /// The last transaction in that tree.
        zxid: Zxid,
        /// The digest.
        digest: i64,
    },
    /// From a learner whose tree differs from the leader's, or no longer does.
    RequestPoll,
    /// From a learner whose tree is a copy. It asks for a poll, but knows of no difference.
    RequestConfirmation,
    /// From the leader: asks for the digest after a transaction, which may still be in flight.
    Poll {
        /// That transaction.
        zxid: Zxid,
    },
    /// From a learner: the response to `Poll`.
    Answer(DigestAnswer),
    /// From the leader: the voters have answered, and that does not show whether the tree is right.
    Undecided,
    /// From the leader: the answers show whether the tree is right.
    Decided(Decision),
}

/// The digest of one server's tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DigestAnswer {
    /// The last transaction in the tree.
    pub zxid: Zxid,
    /// The digest.
    pub digest: i64,
    /// The zxid of an earlier verdict against the server, if that still holds.
    pub wrong_since: Option<Zxid>,
    /// The server's own file that contradicts its tree, if there is one.
    pub contradiction: Option<Contradiction>,
    /// See [`TreeTrust::is_copy`].
    pub is_copy: bool,
}

/// What a poll means for one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Where the digests were compared, and which voters agree.
    pub verdict: Verdict,
    /// Whether this server has another digest than those voters.
    pub is_wrong: bool,
    /// Whether this server and all voters have the same digest.
    pub is_unanimous: bool,
    /// The zxid of the newest verdict against any server that has answered.
    pub newest_verdict: Option<Zxid>,
}

/// A quorum of voters that have the same digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The transaction after which the digests were compared.
    pub zxid: Zxid,
    /// The voters.
    pub agreeing: Vec<ServerId>,
}

/// The file of a server whose digest differs from its tree. The later one is the stronger evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contradiction {
    /// The log has the digests of the leaders, so one of those may have been wrong instead.
    Log,
    /// The digest in a snapshot is from the tree that was written.
    Snapshot,
}

/// What speaks against a server's tree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// Neither its own files nor a verdict.
    #[default]
    Trusted,
    /// One of its own files.
    Doubted(Contradiction),
    /// A verdict.
    Wrong(Verdict),
}

/// What a server remembers about its tree across a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TreeTrust {
    /// What speaks against the tree.
    pub standing: Standing,
    /// Whether the whole tree came from a leader, and the voters have not all agreed since. A copy
    /// has the damage of its source, so it is no second witness for that tree.
    pub is_copy: bool,
}

impl TreeTrust {
    /// Returns the stored form, such as `copy wrong 100000005 1 2`.
    #[must_use]
    pub fn to_line(&self) -> String {
        let origin = if self.is_copy { "copy" } else { "own" };
        match &self.standing {
            Standing::Trusted => format!("{origin} trusted"),
            Standing::Doubted(Contradiction::Log) => format!("{origin} doubted log"),
            Standing::Doubted(Contradiction::Snapshot) => format!("{origin} doubted snapshot"),
            Standing::Wrong(Verdict { zxid, agreeing }) => {
                let ids = Vec::from_iter(agreeing.iter().map(|id| id.0.to_string()));
                format!("{origin} wrong {:x} {}", zxid.0, ids.join(" "))
            }
        }
    }

    /// Parses the result of [`Self::to_line`].
    #[must_use]
    pub fn from_line(line: &str) -> Option<Self> {
        let words = Vec::from_iter(line.split_whitespace());
        let (origin, rest) = words.split_first()?;
        let standing = match rest {
            ["trusted"] => Standing::Trusted,
            ["doubted", "log"] => Standing::Doubted(Contradiction::Log),
            ["doubted", "snapshot"] => Standing::Doubted(Contradiction::Snapshot),
            ["wrong", zxid, ids @ ..] => Standing::Wrong(Verdict {
                zxid: Zxid(i64::from_str_radix(zxid, 16).ok()?),
                agreeing: ids
                    .iter()
                    .map(|id| id.parse().ok().map(ServerId))
                    .collect::<Option<_>>()?,
            }),
            _ => return None,
        };
        Some(Self { standing, is_copy: *origin == "copy" })
    }
}
