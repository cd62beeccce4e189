//! Members change their part and their ports, and decide in groups, whoever leads.

use anyhow::{Result, ensure};
use client::{Acl, Client, CreateMode};
use e2e::changing::{Change, Changing, Port, SUPER};
use e2e::clients::Clients;
use e2e::server::Kind::{self, Java, Zab};
use e2e::server::PATIENCE;
use e2e::wait::wait_briefly_for;

#[test]
fn ours_change_parts_and_ports() {
    Story::of(&[Zab; 4]);
}

#[test]
fn one_java_among_ours_changes_too() {
    Story::of(&[Zab, Java, Zab, Java]);
}

#[test]
fn one_of_ours_among_java_changes_too() {
    Story::of(&[Java, Java, Zab, Zab]);
}

#[test]
#[ignore = "takes minutes; the mixtures above are part of it"]
fn any_mixture_changes_parts_and_ports() {
    for bits in 0..16 {
        let kinds = [0, 1, 2, 3].map(|bit| if bits >> bit & 1 == 0 { Zab } else { Java });
        eprintln!("{kinds:?}");
        Story::of(&kinds);
    }
    for (three, two) in [(Zab, Java), (Java, Zab)] {
        Story::of(&[three, two, three, two, three]);
    }
}

const VOTER: &str = "participant";
const OBSERVER: &str = "observer";

struct Story {
    name: String,
    clients: Clients,
    servers: Changing,
    admin: Client,
    /// Of each server; their ids begin with 1.
    kinds: Vec<Kind>,
    /// The part of each member.
    parts: Vec<(u8, &'static str)>,
}

impl Story {
    /// Tells it. The folder of the servers is kept if it ends early.
    fn of(kinds: &[Kind]) {
        let mut story = Self::begin(kinds).expect("an ensemble");
        story.go_on().expect("the story");
    }

    fn begin(kinds: &[Kind]) -> Result<Self> {
        let name = format!(
            "moving-{}",
            kinds.iter().map(|kind| format!("{kind:?}")).collect::<Vec<_>>().join("-")
        );
        let (clients, mut servers) = (Clients::new()?, Changing::new(&name, kinds)?);
        let all: Vec<u8> = (1..).take(kinds.len()).collect();
        let founders = all[..kinds.len() - 1].to_vec();
        for id in founders.iter().copied() {
            servers.start(id, &founders)?;
        }
        servers.wait_for_leader(&founders)?;
        let (admin, _events) = clients.connect(&servers.addresses(&all))?;
        clients.wait(admin.add_auth("digest", SUPER))?;
        let parts = founders.into_iter().map(|id| (id, VOTER)).collect();
        Ok(Self { name, clients, servers, admin, kinds: kinds.to_vec(), parts })
    }

    fn go_on(&mut self) -> Result<()> {
        let all = self.all();
        let last = *all.last().expect("some");
        self.servers.start(last, &all)?;
        self.servers.wait_for_mode(last, "follower")?;
        self.set(last, OBSERVER)?;
        self.servers.wait_for_mode(last, "observer")?;
        self.set(last, VOTER)?;
        let leader = self.servers.wait_for_leader(&all)?;
        self.set(leader, OBSERVER)?;
        self.servers.wait_for_mode(leader, "observer")?;
        self.set(leader, VOTER)?;

        self.give_leadership_to_each()?;

        for port in [Port::Client, Port::Election, Port::Quorum] {
            let leader = self.servers.wait_for_leader(&all)?;
            let follower = if leader == 1 { 2 } else { 1 };
            for id in [follower, leader] {
                self.move_port(id, port)?;
            }
        }
        // What moved must be of use: all vote anew, and somebody has to be found.
        let leader = self.servers.wait_for_leader(&all)?;
        self.servers.kill(leader)?;
        let others: Vec<_> = all.iter().copied().filter(|id| *id != leader).collect();
        self.servers.wait_for_leader(&others)?;
        self.write()?;
        self.servers.start_again(leader)?;
        self.servers.wait_for_leader(&all)?;

        self.decide_in_groups()?;
        self.servers.ensure_same_tree(&self.clients, &all)
    }

    fn all(&self) -> Vec<u8> {
        (1..).take(self.kinds.len()).collect()
    }

    /// A leader of ours gives leadership to whom it is told to. Java servers vote for themselves
    /// all the same, so one with a higher id may win.
    fn give_leadership_to_each(&mut self) -> Result<()> {
        let all = self.all();
        for id in all.iter().copied() {
            let leader = self.servers.wait_for_leader(&all)?;
            if leader == id || self.kinds[usize::from(leader) - 1] == Java {
                continue;
            }
            let wanted = format!("leader={id}");
            let change = Change { joining: Some(&wanted), ..Change::NONE };
            // Whoever asks is sent away, often before the answer.
            let asked = self.clients.wait(change.ask(&self.admin));
            let found = self.servers.wait_for_leader(&all)?;
            let may_win = found > id && self.kinds[usize::from(found) - 1] == Java;
            ensure!(found != leader, "{leader} leads still: {asked:?}");
            ensure!(found == id || may_win, "{found} leads, not {id}: {asked:?}");
            eprintln!("{}: server {found} leads after {leader}", self.name);
            self.write()?;
        }
        Ok(())
    }

    /// Gives a server another part, or makes it a member.
    fn set(&mut self, id: u8, part: &'static str) -> Result<()> {
        self.parts.retain(|(member, _)| *member != id);
        self.parts.push((id, part));
        self.change(id, &format!("server {id} is {part}"))
    }

    fn move_port(&mut self, id: u8, port: Port) -> Result<()> {
        self.servers.move_port(id, port)?;
        self.change(id, &format!("server {id} has another port: {port:?}"))
    }

    /// Asks for what `parts` and ports say of a member; all must know and go on.
    fn change(&mut self, id: u8, what: &str) -> Result<()> {
        let part = self.parts.iter().find(|(member, _)| *member == id).map_or(VOTER, |it| it.1);
        let line = self.servers.line(id, part);
        let lines: Vec<_> =
            self.parts.iter().map(|(id, part)| self.servers.line(*id, part)).collect();
        let ids: Vec<_> = self.parts.iter().map(|(id, _)| *id).collect();
        let change = Change { joining: Some(&line), ..Change::NONE };
        // Whoever asks may be sent away before the answer, and asking twice does no harm.
        wait_briefly_for(PATIENCE, what, || self.clients.wait(change.ask(&self.admin)).map(Some))?;
        self.servers.wait_for_leader(&ids)?;
        self.servers.wait_for_members(&self.clients, &ids, &lines)?;
        eprintln!("{}: {what}", self.name);
        self.write()
    }

    /// The majority of one group and nobody of the other is none; with one more of the other it is.
    fn decide_in_groups(&mut self) -> Result<()> {
        let all = self.all();
        // The ports for clients are others than in the beginning.
        (self.admin, _) = self.clients.connect(&self.servers.addresses(&all))?;
        self.clients.wait(self.admin.add_auth("digest", SUPER))?;
        let lines: Vec<_> = all.iter().map(|id| self.servers.line(*id, VOTER)).collect();
        let fifth = if all.contains(&5) { ":5" } else { "" };
        let groups = format!("group.1=1:2{fifth},group.2=3:4,weight.2=0,weight.4=0");
        let members = format!("{},{groups}", lines.join(","));
        let change = Change { members: Some(&members), ..Change::NONE };
        self.clients.wait(change.ask(&self.admin))?;
        self.write()?;
        // Those that have no weight are not needed.
        let leader = self.servers.wait_for_leader(&all)?;
        for id in [2, 4].into_iter().filter(|id| *id != leader) {
            self.servers.kill(id)?;
        }
        self.write()?;
        for id in [2, 4].into_iter().filter(|id| *id != leader) {
            self.servers.start_again(id)?;
        }
        self.servers.wait_for_leader(&all)?;
        ensure!(self.servers.mode(1).is_some());
        self.write()
    }

    fn write(&self) -> Result<()> {
        for _ in 0..5 {
            wait_briefly_for(PATIENCE, "a write", || {
                let mode = CreateMode::PersistentSequential;
                let path = self.admin.create("/n-", b"", &[Acl::OPEN], mode);
                self.clients.wait(path).map(Some)
            })?;
        }
        Ok(())
    }
}
