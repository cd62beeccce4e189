//! Which client connections a reconfiguration closes, and which stay open.

use anyhow::{Result, ensure};
use client::{Client, Event, Events};
use e2e::local::ensemble::Port;
use e2e::local::server::Kind::Zab;
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;

use super::fixture::{Fixture, OBSERVER, THREE, VOTER, joining, leaving};

const FOLLOWER: u8 = 1;
const LEADER: u8 = 3;

#[test]
fn clients_stay_connected_through_changes_that_keep_role_and_leader() {
    Fixture::run(&[Zab; 4], |fixture| {
        fixture.bootstrap(THREE)?;
        fixture.start_joiner(4, THREE)?;
        let admin = fixture.admin(LEADER)?;
        let mut idle_clients =
            (1..=4).map(|id| IdleClient::at(fixture, id)).collect::<Result<Vec<_>>>()?;

        fixture.change(&admin, joining(&fixture.servers.member_line(4, VOTER)))?;
        // Server 4 keeps its client as a joiner, as a voter, and after its removal.
        fixture.change(&admin, leaving("4"))?;
        for (id, port) in [
            (FOLLOWER, Port::Quorum),
            (FOLLOWER, Port::Election),
            (FOLLOWER, Port::Client),
            (LEADER, Port::Election),
            (LEADER, Port::Client),
        ] {
            fixture.servers.move_port(id, port);
            fixture.change(&admin, joining(&fixture.servers.member_line(id, VOTER)))?;
        }
        fixture.wait_for_voters(THREE)?;
        for idle_client in &mut idle_clients {
            fixture.write(&idle_client.client)?;
            ensure!(!idle_client.was_disconnected(), "a client was disconnected");
        }
        Ok(())
    });
}

#[test]
fn clients_reconnect_after_a_change_of_role_unless_the_leader_changes() {
    for (id, role) in [(FOLLOWER, OBSERVER), (LEADER, OBSERVER), (LEADER, VOTER)] {
        Fixture::run(&[Zab; 3], |fixture| {
            fixture.bootstrap(THREE)?;
            let mut idle_client = IdleClient::at(fixture, id)?;
            if role == VOTER {
                fixture.servers.move_port(id, Port::Quorum);
            }
            fixture
                .change(&fixture.admin(LEADER)?, joining(&fixture.servers.member_line(id, role)))?;
            if id == FOLLOWER {
                return idle_client.wait_for_reconnect(fixture);
            }
            fixture.write(&idle_client.client)?;
            ensure!(!idle_client.was_disconnected(), "the old leader's client was disconnected");
            Ok(())
        });
    }
}

/// A client of one server that sends no `reconfig` requests.
struct IdleClient {
    client: Client,
    events: Events,
}

impl IdleClient {
    fn at(fixture: &Fixture, id: u8) -> Result<Self> {
        let (client, events) = fixture.clients.connect(&fixture.servers.address(id))?;
        Ok(Self { client, events })
    }

    fn wait_for_reconnect(&mut self, fixture: &Fixture) -> Result<()> {
        poll_for(TIMEOUT, "the client to be disconnected", || {
            Ok(self.was_disconnected().then_some(()))
        })?;
        poll_for(TIMEOUT, "a write in the same session to succeed", || {
            fixture.write(&self.client).map(|_| Some(()))
        })
    }

    fn was_disconnected(&mut self) -> bool {
        std::iter::from_fn(|| self.events.try_recv().ok())
            .any(|event| matches!(event, Event::Disconnected))
    }
}
