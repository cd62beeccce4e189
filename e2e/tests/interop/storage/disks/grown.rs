//! Ensembles that grew by `reconfig`, and whose `zoo.cfg` files still have their first lists.

use anyhow::{Result, ensure};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::reconfigurable::{Change, SUPER_CREDENTIALS};
use e2e::local::server::Kind::Zab;
use store::FORGET_COMMAND;
use testkit::process::TIMEOUT;
use testkit::wait::poll_for;

use super::fixture::{ALL, create, data, list, names, run_named};

/// Starts a server with the list from when it joined an ensemble that began with `first` servers.
fn start(ensemble: &mut Ensemble, id: u8, first: u8) -> Result<()> {
    ensemble.start_among(id, &Vec::from_iter(1..=id.max(first)))
}

/// Returns a running ensemble that has the znode `/chosen`.
fn grown(first: u8, size: u8) -> Result<Ensemble> {
    let mut ensemble = Ensemble::reconfigurable("grown", &vec![Zab; size.into()])?;
    let clients = Clients::new()?;
    (1..=first).try_for_each(|id| start(&mut ensemble, id, first))?;
    ensemble.wait_until_serving(&[1])?;
    for id in first + 1..=size {
        start(&mut ensemble, id, first)?;
        ensemble.wait_until_serving(&[id])?;
        let line = ensemble.member_line(id, "participant");
        let client = clients.connect(&ensemble.address(1))?.0;
        clients.wait(client.add_auth("digest", SUPER_CREDENTIALS))?;
        clients.wait(Change { joining: Some(&line), ..Change::NONE }.send(&client))?;
    }
    create(&ensemble, 1, "/chosen")?;
    wait_for_members(&ensemble)?;
    Ok(ensemble)
}

/// Waits until every server has stored all members and the ensemble id, and has every write.
fn wait_for_members(ensemble: &Ensemble) -> Result<()> {
    let ids = Vec::from_iter(ensemble.ids());
    let lines = Vec::from_iter(ensemble.ids().map(|id| ensemble.member_line(id, "participant")));
    ensemble.wait_for_members(&Clients::new()?, &ids, &lines)?;
    let has_id = |id: &u8| data(ensemble, *id).join("zab-ensemble").exists();
    poll_for(TIMEOUT, "the ensemble id", || Ok(ids.iter().all(has_id).then_some(())))?;
    ensemble.wait_until_in_sync(&ids)
}

#[test]
fn all_servers_serve_the_chosen_data_after_the_others_forget_the_ensemble() -> Result<()> {
    for (first, size, choices) in [(1, 3, &[3, 2, 1][..]), (3, 5, &[5])] {
        let mut ensemble = grown(first, size)?;
        let ids = Vec::from_iter(ensemble.ids());
        for chosen in choices {
            ids.iter().try_for_each(|id| ensemble.kill(*id))?;
            for id in ensemble.ids().filter(|id| id != chosen) {
                run_named(&ensemble, id, FORGET_COMMAND, "")?;
                start(&mut ensemble, id, first)?;
            }
            // The empty servers must not elect one of themselves meanwhile.
            std::thread::sleep(std::time::Duration::from_secs(1));
            ensure!(ids.iter().all(|id| ensemble.mode(*id).is_none()));
            start(&mut ensemble, *chosen, first)?;
            ensure!(ensemble.wait_until_new_leader(&ids)? == *chosen);
            for id in &ids {
                ensure!(list(&ensemble, *id)? == names(["chosen"]));
            }
            wait_for_members(&ensemble)?;
        }
    }
    Ok(())
}

#[test]
fn server_that_moves_to_another_ensemble_ignores_its_former_members() -> Result<()> {
    let mut former = grown(1, 3)?;
    former.kill(3)?;
    let mut other = Ensemble::reconfigurable("grown-other", &[Zab; 3])?;
    [1, 2].into_iter().try_for_each(|id| other.start_among(id, &ALL))?;
    other.wait_until_new_leader(&[1, 2])?;
    create(&other, 1, "/other")?;
    // The server keeps its address, and its former ensemble keeps running.
    let lines = [(&other, 1), (&other, 2), (&former, 3)];
    let lines = lines.map(|(ensemble, id)| ensemble.member_line(id, "participant") + "\n").concat();
    for id in [1, 2] {
        other.kill(id)?;
        other.set_lines(id, &lines);
        other.start_among(id, &[])?;
    }
    other.wait_until_new_leader(&[1, 2])?;
    run_named(&former, 3, FORGET_COMMAND, "")?;
    former.set_lines(3, &lines);
    former.start_among(3, &[])?;
    former.wait_until_serving(&[3])?;
    ensure!(list(&former, 3)? == names(["other"]));
    Ok(())
}
