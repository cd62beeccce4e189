//! The definition of a workload: its operation mix, concurrency and duration.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use jute::OpCode;
use serde::{Deserialize, Serialize};

/// An operation of the mix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Operation {
    /// `getData` on a key.
    Get,
    /// `exists` on a key.
    Exists,
    /// `getChildren2` on the parent of the first key.
    Children,
    /// `setData` on a key, without a version check.
    Set,
    /// `create` of a new znode.
    Create,
    /// `delete` of the oldest znode that the session created. If there is none, a create is sent
    /// instead.
    Delete,
    /// `sync` on a key.
    Sync,
    /// A `multi` of ten operations on a key. It sets and checks the key, deletes its four children,
    /// and creates them again.
    Multi,
}

impl Operation {
    /// All operations, in declaration order.
    pub const ALL: [Self; 8] = [
        Self::Get,
        Self::Exists,
        Self::Children,
        Self::Set,
        Self::Create,
        Self::Delete,
        Self::Sync,
        Self::Multi,
    ];

    /// Returns the name used in `--mix` and in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Exists => "exists",
            Self::Children => "children",
            Self::Set => "set",
            Self::Create => "create",
            Self::Delete => "delete",
            Self::Sync => "sync",
            Self::Multi => "multi",
        }
    }

    /// Returns the protocol opcode.
    #[must_use]
    pub fn op_code(self) -> OpCode {
        match self {
            Self::Get => OpCode::GetData,
            Self::Exists => OpCode::Exists,
            Self::Children => OpCode::GetChildren2,
            Self::Set => OpCode::SetData,
            Self::Create => OpCode::Create,
            Self::Delete => OpCode::Delete,
            Self::Sync => OpCode::Sync,
            Self::Multi => OpCode::Multi,
        }
    }
}

/// Operations and their shares: `get`, `get=90,set=10`, or `90/10` for reads and writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mix {
    shares: Vec<(Operation, u32)>,
    /// Whether the shares divide the sessions, so that each session sends only one operation.
    pub is_by_session: bool,
}

/// The maximum sum of the shares in a [`Mix`].
const SHARES_LIMIT: u32 = 10_000;

impl Mix {
    /// Returns a mix with a single operation.
    #[must_use]
    pub fn only(operation: Operation) -> Self {
        Self { shares: vec![(operation, 1)], is_by_session: false }
    }

    /// Returns the operations and their shares. No share is 0.
    #[must_use]
    pub fn shares(&self) -> &[(Operation, u32)] {
        &self.shares
    }

    /// Whether the mix contains any of `operations`.
    #[must_use]
    pub fn has(&self, operations: &[Operation]) -> bool {
        let listed = |(operation, _): &(Operation, u32)| operations.contains(operation);
        self.shares.iter().any(listed)
    }

    /// Returns each operation as many times as its share, so that a uniform choice follows the mix.
    #[must_use]
    pub fn weighted_operations(&self) -> Vec<Operation> {
        let repeat =
            |&(operation, share): &(Operation, u32)| std::iter::repeat_n(operation, share as usize);
        self.shares.iter().flat_map(repeat).collect()
    }
}

impl FromStr for Mix {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        if let Some((reads, writes)) = text.split_once('/') {
            return format!("get={reads},set={writes}").parse();
        }
        let mut shares = Vec::new();
        for part in text.split(',') {
            let (name, share) = part.split_once('=').unwrap_or((part, "1"));
            let operation = Operation::ALL.into_iter().find(|op| op.name() == name);
            let Some(operation) = operation else {
                let names = Operation::ALL.map(Operation::name).join(", ");
                bail!("mix `{text}`: unknown operation `{name}`, expected one of {names}");
            };
            let share: u32 = share
                .parse()
                .with_context(|| format!("mix `{text}`: share `{share}` is not a number"))?;
            if share > 0 {
                shares.push((operation, share));
            }
        }
        let sum: u64 = shares.iter().map(|&(_, share)| u64::from(share)).sum();
        ensure!(
            (1..=u64::from(SHARES_LIMIT)).contains(&sum),
            "mix `{text}`: the shares add up to {sum}, expected 1 to {SHARES_LIMIT}"
        );
        Ok(Self { shares, is_by_session: false })
    }
}

impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [(operation, _)] = self.shares[..] {
            return f.write_str(operation.name());
        }
        for (index, (operation, share)) in self.shares.iter().enumerate() {
            let separator = if index == 0 { "" } else { "," };
            write!(f, "{separator}{}={share}", operation.name())?;
        }
        Ok(())
    }
}

/// How requests are scheduled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Closed loop: each reply triggers the next request, so every session keeps this many in
    /// flight.
    Outstanding(usize),
    /// Open loop: this many requests per second over all sessions, regardless of replies. Latency
    /// is measured from each request's scheduled send time.
    PerSecond(u32),
}

/// The shape of the key paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PathShape {
    /// `/bench/k00000042`: all keys are children of one znode.
    Short,
    /// Paths of 115 bytes with four levels, a last component of 24 bytes and 64 keys per parent.
    /// These are the averages of a large production tree.
    Deep,
}

/// The parameters of one run.
#[derive(Clone, Debug)]
pub struct Workload {
    /// The operation mix.
    pub mix: Mix,
    /// The number of sessions. Each has its own connection, and they are spread evenly over the
    /// servers.
    pub sessions: usize,
    /// How requests are scheduled.
    pub pace: Pace,
    /// The size of the written values, in bytes.
    pub value_bytes: usize,
    /// The number of znodes that are read and written.
    pub keys: u32,
    /// The shape of the key paths.
    pub paths: PathShape,
    /// The duration of the unmeasured warm-up.
    pub warm_up: Duration,
    /// The duration of the measurement.
    pub measured: Duration,
}

impl Workload {
    /// Validates the parameters.
    pub fn check(&self) -> Result<()> {
        ensure!(self.sessions > 0, "sessions: expected at least 1");
        ensure!(self.keys > 0, "keys: expected at least 1");
        ensure!(self.keys <= 99_999_999, "keys: expected at most 99999999, found {}", self.keys);
        match self.pace {
            Pace::Outstanding(0) => bail!("outstanding: expected at least 1"),
            Pace::PerSecond(0) => bail!("rate: expected at least 1 per second"),
            Pace::Outstanding(_) | Pace::PerSecond(_) => {}
        }
        ensure!(!self.measured.is_zero(), "seconds: expected more than 0");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mix_parses_from_names_shares_or_a_ratio() {
        for (text, shown, count) in [
            ("get", "get", 1),
            ("get=90,set=10", "get=90,set=10", 100),
            ("50/50", "get=50,set=50", 100),
            ("100/0", "get", 100),
            ("create=1,delete=1", "create=1,delete=1", 2),
        ] {
            let mix: Mix = text.parse().unwrap();
            assert_eq!(mix.to_string(), shown);
            assert_eq!(mix.weighted_operations().len(), count);
        }
    }

    #[test]
    fn invalid_mix_error_states_what_was_expected() {
        let error = |text: &str| text.parse::<Mix>().unwrap_err().to_string();
        assert_eq!(
            error("got=1"),
            "mix `got=1`: unknown operation `got`, expected one of get, exists, children, set, \
             create, delete, sync, multi"
        );
        assert_eq!(error("get=x"), "mix `get=x`: share `x` is not a number");
        assert_eq!(error("0/0"), "mix `get=0,set=0`: the shares add up to 0, expected 1 to 10000");
    }
}
