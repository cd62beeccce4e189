//! Whose connections a change costs, and whose it leaves alone.

use anyhow::{Result, ensure};
use client::{Client, Event, Events};
use e2e::changing::Port;
use e2e::server::Kind::Zab;
use e2e::server::PATIENCE;
use e2e::wait::wait_briefly_for;

use crate::stage::{OBSERVER, Stage, THREE, VOTER, joining, leaving};

const FOLLOWER: u8 = 1;
const LEADER: u8 = 3;

#[test]
fn clients_of_members_stay_while_servers_join_leave_and_move_what_no_link_hangs_on() {
    Stage::play(&[Zab; 4], |stage| {
        stage.found(THREE)?;
        stage.start_joiner(4, THREE)?;
        let admin = stage.admin(LEADER)?;
        let mut witnesses = (1..=4).map(|id| Witness::at(stage, id)).collect::<Result<Vec<_>>>()?;

        stage.change(&admin, joining(&stage.servers.line(4, VOTER)))?;
        let mut of_joiner = witnesses.pop().expect("four");
        // Unlike Java's, a joiner had no sessions of its own: they move to it by connecting anew.
        of_joiner.wait_for_return(stage)?;
        stage.change(&admin, leaving("4"))?;
        // Unlike Java's, a server that was taken out forwards no write: its client must move on.
        ensure!(stage.write(&of_joiner.client).is_err(), "a write through no member");
        for (id, port) in [
            (FOLLOWER, Port::Quorum),
            (FOLLOWER, Port::Election),
            (FOLLOWER, Port::Client),
            (LEADER, Port::Election),
            (LEADER, Port::Client),
        ] {
            stage.servers.move_port(id, port)?;
            stage.change(&admin, joining(&stage.servers.line(id, VOTER)))?;
        }
        stage.wait_for_voters(THREE)?;
        for witness in &mut witnesses {
            stage.write(&witness.client)?;
            ensure!(!witness.was_disconnected(), "a client had to connect again");
        }
        Ok(())
    });
}

#[test]
fn clients_come_back_to_a_server_that_has_another_part_or_leader() {
    for (id, part) in [(FOLLOWER, OBSERVER), (LEADER, OBSERVER), (LEADER, VOTER)] {
        Stage::play(&[Zab; 3], |stage| {
            stage.found(THREE)?;
            let mut witness = Witness::at(stage, id)?;
            if part == VOTER {
                stage.servers.move_port(id, Port::Quorum)?;
            }
            stage.change(&stage.admin(LEADER)?, joining(&stage.servers.line(id, part)))?;
            witness.wait_for_return(stage)
        });
    }
}

/// A client of one server that asks for no change.
struct Witness {
    client: Client,
    events: Events,
}

impl Witness {
    fn at(stage: &Stage, id: u8) -> Result<Self> {
        let (client, events) = stage.clients.connect(&stage.servers.address(id))?;
        Ok(Self { client, events })
    }

    fn wait_for_return(&mut self, stage: &Stage) -> Result<()> {
        wait_briefly_for(PATIENCE, "the end of a connection", || {
            Ok(self.was_disconnected().then_some(()))
        })?;
        wait_briefly_for(PATIENCE, "a write of the same session", || {
            stage.write(&self.client).map(|_| Some(()))
        })
    }

    fn was_disconnected(&mut self) -> bool {
        std::iter::from_fn(|| self.events.try_recv().ok())
            .any(|event| matches!(event, Event::Disconnected))
    }
}
