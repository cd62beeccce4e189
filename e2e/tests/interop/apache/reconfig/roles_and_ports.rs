//! Members change their roles and ports and switch to a hierarchical quorum, under leaders of
//! either implementation.

use anyhow::{Result, ensure};
use client::{Acl, Client, CreateMode};
use e2e::local::clients::Clients;
use e2e::local::ensemble::{Ensemble, Port};
use e2e::local::reconfigurable::{Change, SUPER_CREDENTIALS};
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;

#[test]
fn zab_servers_change_roles_and_ports() {
    Scenario::run(&[Zab; 4]);
}

#[test]
fn mostly_zab_ensemble_changes_roles_and_ports() {
    Scenario::run(&[Zab, Java, Zab, Java]);
}

#[test]
fn mostly_java_ensemble_changes_roles_and_ports() {
    Scenario::run(&[Java, Java, Zab, Zab]);
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn every_mixture_changes_roles_and_ports() {
    for bits in 0..16 {
        let kinds = [0, 1, 2, 3].map(|bit| if bits >> bit & 1 == 0 { Zab } else { Java });
        eprintln!("{kinds:?}");
        Scenario::run(&kinds);
    }
    for (three, two) in [(Zab, Java), (Java, Zab)] {
        Scenario::run(&[three, two, three, two, three]);
    }
}

const VOTER: &str = "participant";
const OBSERVER: &str = "observer";

struct Scenario {
    name: String,
    clients: Clients,
    servers: Ensemble,
    admin: Client,
    /// The implementation of each server. Ids start at 1.
    kinds: Vec<Kind>,
    /// The id and role of each member.
    roles: Vec<(u8, &'static str)>,
}

impl Scenario {
    /// Runs the scenario. The server directories are kept if it fails.
    fn run(kinds: &[Kind]) {
        let mut scenario = Self::start(kinds).expect("failed to start the ensemble");
        scenario.run_steps().expect("the test failed");
    }

    fn start(kinds: &[Kind]) -> Result<Self> {
        let name = format!(
            "moving-{}",
            kinds.iter().map(|kind| format!("{kind:?}")).collect::<Vec<_>>().join("-")
        );
        let (clients, mut servers) = (Clients::new()?, Ensemble::reconfigurable(&name, kinds)?);
        let all: Vec<u8> = (1..).take(kinds.len()).collect();
        let initial = all[..kinds.len() - 1].to_vec();
        for id in initial.iter().copied() {
            servers.start_among(id, &initial)?;
        }
        servers.wait_until_new_leader(&initial)?;
        let (admin, _events) = clients.connect(&servers.addresses(&all))?;
        clients.wait(admin.add_auth("digest", SUPER_CREDENTIALS))?;
        let roles = initial.into_iter().map(|id| (id, VOTER)).collect();
        Ok(Self { name, clients, servers, admin, kinds: kinds.to_vec(), roles })
    }

    fn run_steps(&mut self) -> Result<()> {
        let all = self.all();
        let last = *all.last().expect("there are servers");
        self.servers.start_among(last, &all)?;
        self.servers.wait_for_mode(last, "follower")?;
        self.set_role(last, OBSERVER)?;
        self.servers.wait_for_mode(last, "observer")?;
        self.set_role(last, VOTER)?;
        let leader = self.servers.wait_until_new_leader(&all)?;
        self.set_role(leader, OBSERVER)?;
        self.servers.wait_for_mode(leader, "observer")?;
        self.set_role(leader, VOTER)?;

        self.transfer_leadership_to_each()?;

        for port in [Port::Client, Port::Election, Port::Quorum] {
            let leader = self.servers.wait_until_new_leader(&all)?;
            let follower = if leader == 1 { 2 } else { 1 };
            for id in [follower, leader] {
                self.move_port(id, port)?;
            }
        }
        // Force an election, to check that the new election and quorum ports work.
        let leader = self.servers.wait_until_new_leader(&all)?;
        self.servers.kill(leader)?;
        let others: Vec<_> = all.iter().copied().filter(|id| *id != leader).collect();
        self.servers.wait_until_new_leader(&others)?;
        self.write()?;
        self.servers.restart(leader)?;
        self.servers.wait_until_new_leader(&all)?;

        self.use_hierarchical_quorum()?;
        self.servers.ensure_same_tree(&self.clients, &all)
    }

    fn all(&self) -> Vec<u8> {
        (1..).take(self.kinds.len()).collect()
    }

    /// Transfers leadership to each member while a zab-server leads. Apache ZooKeeper servers still
    /// vote for themselves, so one with a higher id than the target may win instead.
    fn transfer_leadership_to_each(&mut self) -> Result<()> {
        let all = self.all();
        for id in all.iter().copied() {
            let leader = self.servers.wait_until_new_leader(&all)?;
            if leader == id || self.kinds[usize::from(leader) - 1] == Java {
                continue;
            }
            let wanted = format!("leader={id}");
            let change = Change { joining: Some(&wanted), ..Change::NONE };
            // The client is often disconnected before the response arrives.
            let response = self.clients.wait(change.send(&self.admin));
            let found = self.servers.wait_until_new_leader(&all)?;
            let may_win = found > id && self.kinds[usize::from(found) - 1] == Java;
            ensure!(found != leader, "server {leader} still leads: {response:?}");
            ensure!(found == id || may_win, "server {found} leads instead of {id}: {response:?}");
            eprintln!("{}: server {found} leads after {leader}", self.name);
            self.write()?;
        }
        Ok(())
    }

    /// Changes the role of a server, or adds it as a member.
    fn set_role(&mut self, id: u8, role: &'static str) -> Result<()> {
        self.roles.retain(|(member, _)| *member != id);
        self.roles.push((id, role));
        self.change(id, &format!("server {id} becomes {role}"))
    }

    fn move_port(&mut self, id: u8, port: Port) -> Result<()> {
        self.servers.move_port(id, port);
        self.change(id, &format!("server {id} moves its {port:?} port"))
    }

    /// Sends the current role and ports of a member as a `reconfig`. Checks that all members report
    /// the change and that writes succeed.
    fn change(&mut self, id: u8, what: &str) -> Result<()> {
        let role = self.roles.iter().find(|(member, _)| *member == id).map_or(VOTER, |it| it.1);
        let line = self.servers.member_line(id, role);
        let lines: Vec<_> =
            self.roles.iter().map(|(id, role)| self.servers.member_line(*id, role)).collect();
        let ids: Vec<_> = self.roles.iter().map(|(id, _)| *id).collect();
        let change = Change { joining: Some(&line), ..Change::NONE };
        // Retry on error: the client may be disconnected before the response, and repeating the
        // request is harmless.
        poll_for(TIMEOUT, what, || self.clients.wait(change.send(&self.admin)).map(Some))?;
        self.servers.wait_until_new_leader(&ids)?;
        self.servers.wait_for_members(&self.clients, &ids, &lines)?;
        eprintln!("{}: {what}", self.name);
        self.write()
    }

    /// Switches to two groups in which servers 2 and 4 have weight zero, and checks that writes
    /// commit without those servers.
    fn use_hierarchical_quorum(&mut self) -> Result<()> {
        let all = self.all();
        // Reconnect, because the client ports have changed.
        (self.admin, _) = self.clients.connect(&self.servers.addresses(&all))?;
        self.clients.wait(self.admin.add_auth("digest", SUPER_CREDENTIALS))?;
        let lines: Vec<_> = all.iter().map(|id| self.servers.member_line(*id, VOTER)).collect();
        let fifth = if all.contains(&5) { ":5" } else { "" };
        let groups = format!("group.1=1:2{fifth},group.2=3:4,weight.2=0,weight.4=0");
        let members = format!("{},{groups}", lines.join(","));
        let change = Change { members: Some(&members), ..Change::NONE };
        self.clients.wait(change.send(&self.admin))?;
        self.write()?;
        // The quorum does not need servers with weight zero.
        let leader = self.servers.wait_until_new_leader(&all)?;
        for id in [2, 4].into_iter().filter(|id| *id != leader) {
            self.servers.kill(id)?;
        }
        self.write()?;
        for id in [2, 4].into_iter().filter(|id| *id != leader) {
            self.servers.restart(id)?;
        }
        self.servers.wait_until_new_leader(&all)?;
        ensure!(self.servers.mode(1).is_some());
        self.write()
    }

    fn write(&self) -> Result<()> {
        for _ in 0..5 {
            poll_for(TIMEOUT, "a write to succeed", || {
                let mode = CreateMode::PersistentSequential;
                let path = self.admin.create("/n-", b"", &[Acl::OPEN], mode);
                self.clients.wait(path).map(Some)
            })?;
        }
        Ok(())
    }
}
