//! Who belongs to the ensemble, as the documents of ZooKeeper describe it, written down a second
//! time: what a change comes to, and what a majority is.

use std::collections::BTreeMap;

use jute::ErrorCode;
use jute::request::ReconfigRequest;
use testkit::Random;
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

/// Where a voter counts, and how much, when quorums are hierarchical.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Seat {
    group: u64,
    weight: u64,
}

/// All members, by their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Members {
    parts: BTreeMap<u64, Part>,
    /// Of all voters, or of none.
    seats: BTreeMap<u64, Seat>,
}

impl Members {
    pub(crate) fn new(parts: impl IntoIterator<Item = (u64, Part)>) -> Self {
        Self { parts: parts.into_iter().collect(), seats: BTreeMap::new() }
    }

    /// The same with the voters in up to three groups. All weights may be 0.
    pub(crate) fn in_groups(self, random: &mut Random) -> Self {
        let groups = random.pick(&[1, 2, 3, 3]);
        let seat = |host: usize| {
            let (group, weight) = (1 + random.below(groups), random.pick(&[0, 1, 1, 1, 2, 3]));
            (host as u64 + 1, Seat { group, weight })
        };
        Self { seats: self.voters().map(seat).collect(), ..self }
    }

    pub(crate) fn has_groups(&self) -> bool {
        !self.seats.is_empty()
    }

    /// The part of a host.
    pub(crate) fn part(&self, host: usize) -> Option<Part> {
        self.parts.get(&(host as u64 + 1)).copied()
    }

    /// The hosts that vote.
    pub(crate) fn voters(&self) -> impl Iterator<Item = usize> + '_ {
        let is_voter = |part: &Part| part.membership == Membership::Voter;
        self.parts.iter().filter(move |(_, part)| is_voter(part)).map(|(id, _)| *id as usize - 1)
    }

    /// Whether a majority of the voters is like that. In groups: a group is for it when those that
    /// are outweigh the others, has no say without any weight, and more are for it than not.
    pub(crate) fn is_majority(&self, is_so: impl Fn(usize) -> bool) -> bool {
        if !self.has_groups() {
            return 2 * self.voters().filter(|host| is_so(*host)).count() > self.voters().count();
        }
        let mut leads = BTreeMap::<u64, i64>::new();
        for (id, seat) in self.seats.iter().filter(|(_, seat)| seat.weight > 0) {
            let side = if is_so(*id as usize - 1) { 1 } else { -1 };
            *leads.entry(seat.group).or_default() += side * seat.weight.cast_signed();
        }
        2 * leads.values().filter(|lead| **lead > 0).count() > leads.len()
    }

    /// The lines of all members, groups and weights.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut groups = BTreeMap::<u64, Vec<String>>::new();
        for (id, seat) in &self.seats {
            groups.entry(seat.group).or_default().push(id.to_string());
        }
        let servers = self.parts.iter().map(|(id, part)| line(*id, *part));
        let groups = groups.iter().map(|(group, ids)| format!("group.{group}={}", ids.join(":")));
        let weights = self.seats.iter().map(|(id, seat)| format!("weight.{id}={}", seat.weight));
        servers.chain(groups).chain(weights).collect()
    }

    /// Those and the version, as servers write it.
    pub(crate) fn text(&self, version: i64) -> String {
        let lines = self.lines().into_iter().map(|line| line + "\n");
        format!("{}version={version:x}", lines.collect::<String>())
    }

    /// Reads what [`Members::text`] writes, or a list in a request.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let mut members = Self::default();
        for line in text.split(['\n', ',']).filter(|line| !line.is_empty()) {
            let (key, value) = line.split_once('=')?;
            let Some((kind, number)) = key.split_once('.') else { continue };
            let number = number.parse().ok()?;
            match kind {
                "server" => drop(members.parts.insert(number, read_part(value)?)),
                "group" => {
                    for id in value.split(':') {
                        members.seats.insert(id.parse().ok()?, Seat { group: number, weight: 1 });
                    }
                }
                "weight" => members.seats.get_mut(&number)?.weight = value.parse().ok()?,
                _ => return None,
            }
        }
        Some(members)
    }

    /// What a request makes of these.
    pub(crate) fn changed(&self, request: &ReconfigRequest<'_>) -> Result<Self, ErrorCode> {
        let read = |list| Self::read(list).ok_or(ErrorCode::BadArguments);
        let changed = match request.new_members.as_str() {
            Some(all) => read(all)?,
            None if self.has_groups() => return Err(ErrorCode::BadArguments),
            None => {
                let mut changed = self.clone();
                for id in request.leaving.or_empty().split(',').filter(|id| !id.is_empty()) {
                    changed.parts.remove(&id.parse().map_err(|_| ErrorCode::MarshallingError)?);
                }
                changed.parts.extend(read(request.joining.or_empty())?.parts);
                if changed.parts.is_empty() {
                    return Err(ErrorCode::BadArguments);
                }
                changed
            }
        };
        match changed {
            nobody if nobody.voters().next().is_none() => Err(ErrorCode::MarshallingError),
            weightless if !weightless.is_majority(|_| true) => Err(ErrorCode::NewConfigNoQuorum),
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

fn read_part(member: &str) -> Option<Part> {
    let mut fields = member.split([':', ';']).skip(1);
    let quorum_port = fields.next()?.parse().ok()?;
    let membership = match fields.nth(1)? {
        "participant" => Membership::Voter,
        "observer" => Membership::Observer,
        _ => return None,
    };
    Some(Part { membership, quorum_port })
}
