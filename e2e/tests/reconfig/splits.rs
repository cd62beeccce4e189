//! However the voters are split between Java and ours, and whichever kind leads, members change.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use client::Watch;
use e2e::server::Kind::{self, Java, Zab};

use crate::stage::{OBSERVER, Stage, VOTER, joining, leaving};

#[test]
fn one_java_leads_two_of_ours_through_changes() {
    split(Java, 1, 2);
}

#[test]
fn one_of_ours_leads_two_java_through_changes() {
    split(Zab, 1, 2);
}

#[test]
#[ignore = "takes minutes; the splits above are part of it"]
fn every_split_changes_with_either_kind_leading() {
    for (alike, others) in [(2, 1), (1, 2), (3, 2), (2, 3)] {
        for leading in [Java, Zab] {
            split(leading, alike, others);
        }
    }
}

/// `alike` voters are of the leader's kind, itself among them.
fn split(leading: Kind, alike: u8, others: u8) {
    let other = if leading == Java { Zab } else { Java };
    eprintln!("{alike} {leading:?} + {others} {other:?}");
    let kinds = [vec![other; others.into()], vec![leading; alike.into()], vec![other, leading]];
    Stage::play(&kinds.concat(), |stage| change_under(stage, alike + others));
}

/// Who asks, who becomes an observer and who leaves are not of the leader's kind.
fn change_under(stage: &mut Stage, leader: u8) -> Result<()> {
    let mut ids: Vec<_> = (1..=leader).collect();
    stage.found(&ids)?;
    let mut parts: BTreeMap<_, _> = ids.iter().map(|id| (*id, VOTER)).collect();
    let first_epoch = epoch(&stage.wait_for_voters(&ids)?)?;
    let mut written = Vec::new();
    let (unlike, alike) = (leader + 1, leader + 2);
    for (id, part, through) in [
        (unlike, Some(VOTER), 1),
        (alike, Some(VOTER), 1),
        (unlike, Some(OBSERVER), 1),
        (1, None, unlike),
    ] {
        if !ids.contains(&id) {
            stage.start_joiner(id, &ids)?;
        }
        let admin = stage.admin(through)?;
        if let Some(part) = part {
            stage.change(&admin, joining(&stage.servers.line(id, part)))?;
            stage.servers.wait_for_mode(id, if part == VOTER { "follower" } else { "observer" })?;
            parts.insert(id, part);
        } else {
            stage.change(&admin, leaving(&id.to_string()))?;
            stage.servers.kill(id)?;
            parts.remove(&id);
        }
        ids = parts.keys().copied().collect();
        let lines: Vec<_> = parts.iter().map(|(id, part)| stage.servers.line(*id, part)).collect();
        let version = stage.wait_for_members(&ids, &lines)?;
        // An epoch has one leader, so no other one came between.
        ensure!(epoch(&version)? == first_epoch, "{version} is not of epoch {first_epoch}");
        let found = stage.servers.wait_for_leader(&ids)?;
        ensure!(found == leader, "server {found} leads, not {leader}");
        for id in &ids {
            written.push(stage.write(&stage.anybody(*id)?)?);
        }
        let (kind, leading) = (stage.servers.kind(id), stage.servers.kind(found));
        let part = part.unwrap_or("removed");
        eprintln!("  {version}: server {id} ({kind:?}) is {part}; {found} ({leading:?}) leads");
    }
    let reader = stage.anybody(leader)?;
    for path in &written {
        ensure!(stage.clients.wait(reader.exists(path, Watch::No))?.is_some(), "{path} is lost");
    }
    stage.servers.ensure_same_tree(&stage.clients, &ids)?;
    eprintln!("  the same tree on {ids:?}, with all {} writes", written.len());
    Ok(())
}

fn epoch(version: &str) -> Result<u64> {
    Ok(u64::from_str_radix(version, 16)? >> 32)
}
