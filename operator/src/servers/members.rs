//! Sends administrative requests to an ensemble's leader: membership changes, leadership transfers,
//! quorum writes, and writes of the state that sites share.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};

use api::sites::SITES_PATH;
use client::{Acl, Client, CreateMode, Error};
use jute::Text;
use jute::request::ReconfigRequest;
use planner::names::ports;
use planner::outcome::FailureKind;
use planner::plan::step::{
    Leader, LeaderLocation, LeaderTransfer, ObserverChange, Reconfiguration, SharedWrite,
};

use crate::error::StepError;
use crate::servers::session::{Credentials, classify, with_timeout};

/// Returns the client address of `leader`.
///
/// # Errors
/// Fails if the pod IP cannot be parsed.
pub fn address(leader: &Leader) -> Result<String, StepError> {
    let (pod, ip) = match &leader.location {
        LeaderLocation::Pod { ip } => (&leader.pod, ip),
        LeaderLocation::OtherSite { address } => return Ok(address.clone()),
    };
    let ip: IpAddr = ip.parse().map_err(|error| {
        let message = format!("pod {pod} has the invalid IP address {ip:?}");
        StepError::new(FailureKind::Transient, message).caused_by(error)
    })?;
    Ok(SocketAddr::new(ip, u16::try_from(ports::CLIENT).expect("the port fits into a u16"))
        .to_string())
}

/// Asks the leader at `address` to change the membership.
///
/// # Errors
/// Fails if the leader rejects the change or does not respond. A leader that removes itself may
/// disconnect before it responds; the next observation shows whether the change was committed.
pub async fn reconfigure(
    address: impl Display,
    credentials: &Credentials,
    change: &Reconfiguration,
) -> Result<(), StepError> {
    let members = change.members.join(",");
    let request = ReconfigRequest {
        joining: Text::NULL,
        leaving: Text::NULL,
        new_members: Text::from(members.as_str()),
        current_config_id: change.version,
    };
    send_reconfig(address, credentials, &request).await?.map_err(classify)
}

/// Asks the leader at `address` to add and remove observers.
///
/// # Errors
/// Fails if the leader rejects the change or does not respond.
pub async fn change_observers(
    address: impl Display,
    credentials: &Credentials,
    change: &ObserverChange,
) -> Result<(), StepError> {
    let joining = change.joining.join(",");
    let leaving: Vec<String> = change.leaving.iter().map(ToString::to_string).collect();
    let leaving = leaving.join(",");
    let request = ReconfigRequest {
        joining: Text::from(joining.as_str()),
        leaving: Text::from(leaving.as_str()),
        new_members: Text::NULL,
        current_config_id: change.version,
    };
    send_reconfig(address, credentials, &request).await?.map_err(classify)
}

/// Asks the leader at `address` to transfer its leadership.
///
/// # Errors
/// Fails if the leader rejects the request or does not respond. A lost connection is not an error:
/// a leader that steps down often disconnects its clients before it responds, and nothing depends
/// on the response.
pub async fn transfer_leadership(
    address: impl Display,
    credentials: &Credentials,
    transfer: &LeaderTransfer,
) -> Result<(), StepError> {
    let leader = format!("leader={}", transfer.next);
    let request = ReconfigRequest {
        joining: Text::from(leader.as_str()),
        leaving: Text::NULL,
        new_members: Text::NULL,
        current_config_id: transfer.version,
    };
    match send_reconfig(address, credentials, &request).await? {
        Err(Error::ConnectionLoss) => Ok(()),
        response => response.map_err(classify),
    }
}

async fn send_reconfig(
    address: impl Display,
    credentials: &Credentials,
    request: &ReconfigRequest<'_>,
) -> Result<Result<(), Error>, StepError> {
    in_session(address, credentials, async |client| client.reconfig(request).await.map(drop)).await
}

/// Runs `exchange` in a superuser session of its own.
async fn in_session(
    address: impl Display,
    credentials: &Credentials,
    exchange: impl AsyncFnOnce(&Client) -> Result<(), Error>,
) -> Result<Result<(), Error>, StepError> {
    let client = credentials.open(address).await?;
    let response = with_timeout(exchange(&client)).await;
    // The session is no longer needed, whatever the response was.
    let _ = with_timeout(client.close()).await;
    response
}

/// Writes the state that the sites share.
///
/// # Errors
/// Fails if another operator has written it since it was read, or the leader does not respond.
pub async fn write_shared(
    address: impl Display,
    credentials: &Credentials,
    write: &SharedWrite,
) -> Result<(), StepError> {
    let data = serde_json::to_vec(&write.state).expect("the state serializes to JSON");
    let exchange = async |client: &Client| {
        match write.version {
            Some(version) => client.set_data(SITES_PATH, &data, version).await.map(drop),
            None => {
                // Only the superuser passes an ACL without permissions.
                let acl = [Acl { perms: 0, ..Acl::OPEN }];
                client.create(SITES_PATH, &data, &acl, CreateMode::Persistent).await.map(drop)
            }
        }
    };
    in_session(address, credentials, exchange).await?.map_err(classify)
}

/// Commits a write with the current voters by opening and closing a session. Opening a session is a
/// transaction that needs a quorum like any other, and it leaves no data behind.
///
/// # Errors
/// Fails if the session cannot be opened or closed in time.
pub async fn write(address: impl Display, credentials: &Credentials) -> Result<(), StepError> {
    let client = credentials.open(address).await?;
    with_timeout(client.close()).await?.map_err(classify)
}
