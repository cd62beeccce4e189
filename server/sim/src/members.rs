//! Who belongs to the ensemble, as the documents of ZooKeeper describe it, written down a second
//! time: what a change comes to, and what a majority is.

use std::collections::BTreeMap;

use jute::ErrorCode;
use jute::request::ReconfigRequest;
use zab::Membership;

/// Where a member usually accepts learners.
pub(crate) const QUORUM_PORT: u16 = 2888;

/// Names, among those that join, who is to lead.
pub(crate) const LEADER: &str = "leader=";

/// One member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Part {
    pub(crate) membership: Membership,
    /// Where it accepts learners: a leader for which that changes cannot go on.
    pub(crate) quorum_port: u16,
}

/// All members, by their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Members(BTreeMap<u64, Part>);

impl Members {
    pub(crate) fn new(parts: impl IntoIterator<Item = (u64, Part)>) -> Self {
        Self(parts.into_iter().collect())
    }

    /// The part of a host.
    pub(crate) fn part(&self, host: usize) -> Option<Part> {
        self.0.get(&(host as u64 + 1)).copied()
    }

    /// The hosts that vote.
    pub(crate) fn voters(&self) -> impl Iterator<Item = usize> + '_ {
        let is_voter = |part: &Part| part.membership == Membership::Voter;
        self.0.iter().filter(move |(_, part)| is_voter(part)).map(|(id, _)| *id as usize - 1)
    }

    /// Whether a majority of the voters is like that.
    pub(crate) fn is_majority(&self, is_so: impl Fn(usize) -> bool) -> bool {
        2 * self.voters().filter(|host| is_so(*host)).count() > self.voters().count()
    }

    /// The lines of all members, and the version, as servers write it.
    pub(crate) fn text(&self, version: i64) -> String {
        let lines = self.0.iter().map(|(id, part)| line(*id, *part) + "\n");
        format!("{}version={version:x}", lines.collect::<String>())
    }

    /// Reads what [`Members::text`] writes.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let lines = text.lines().filter(|line| !line.starts_with("version="));
        lines.map(read_line).collect::<Option<_>>().map(Self)
    }

    /// What a request makes of these.
    pub(crate) fn changed(&self, request: &ReconfigRequest<'_>) -> Result<Self, ErrorCode> {
        let parts = |list: &str| -> Option<BTreeMap<u64, Part>> {
            list.split(',')
                .filter(|line| !line.is_empty() && !line.starts_with(LEADER))
                .map(read_line)
                .collect()
        };
        let changed = match request.new_members.as_str() {
            Some(all) => parts(all).ok_or(ErrorCode::BadArguments)?,
            None => {
                let mut changed = self.0.clone();
                for id in request.leaving.or_empty().split(',').filter(|id| !id.is_empty()) {
                    changed.remove(&id.parse().map_err(|_| ErrorCode::MarshallingError)?);
                }
                changed.extend(parts(request.joining.or_empty()).ok_or(ErrorCode::BadArguments)?);
                if changed.is_empty() {
                    return Err(ErrorCode::BadArguments);
                }
                changed
            }
        };
        match Self(changed) {
            nobody if nobody.voters().next().is_none() => Err(ErrorCode::MarshallingError),
            changed => Ok(changed),
        }
    }
}

/// A member as one line.
pub(crate) fn line(id: u64, part: Part) -> String {
    let role = match part.membership {
        Membership::Voter => "participant",
        Membership::Observer => "observer",
    };
    format!("server.{id}=s{id}:{}:3888:{role};0.0.0.0:2181", part.quorum_port)
}

fn read_line(line: &str) -> Option<(u64, Part)> {
    let (id, member) = line.strip_prefix("server.")?.split_once('=')?;
    let mut fields = member.split([':', ';']).skip(1);
    let quorum_port = fields.next()?.parse().ok()?;
    let membership = match fields.nth(1)? {
        "participant" => Membership::Voter,
        "observer" => Membership::Observer,
        _ => return None,
    };
    Some((id.parse().ok()?, Part { membership, quorum_port }))
}
