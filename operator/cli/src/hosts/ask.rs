//! Asks the members of an ensemble for their state.

use std::collections::BTreeMap;

use ::backup::source::{self, SourceServers};
use anyhow::{Context as _, Result};
use api::status::{CLIENT_STATUS_PATH, STATUS_PATH, Status};
use futures::future::join_all;
use membership::{HostPort, Member, Members};
use zab::ServerId;

use crate::clients::servers::http_settings;
use crate::connection::SessionSettings;
use crate::console::Console;
use crate::endpoint::Endpoint;
use crate::session::Session;

/// What a server has told.
#[derive(Clone, Debug)]
pub(super) enum Answer {
    Status(Box<Status>),
    /// Only the lines of `srvr`, by their names, and why there is no more.
    Summary(BTreeMap<String, String>, String),
    /// Nothing, for this reason.
    Nothing(String),
}

#[derive(Clone, Debug)]
pub(super) struct Server {
    /// The id, unless no server has told the members.
    pub(super) id: Option<ServerId>,
    pub(super) address: String,
    pub(super) answer: Answer,
}

impl Server {
    pub(super) fn status(&self) -> Option<&Status> {
        if let Answer::Status(status) = &self.answer { Some(status) } else { None }
    }

    pub(super) fn role(&self) -> Option<&str> {
        match &self.answer {
            Answer::Status(status) => Some(&status.role),
            Answer::Summary(lines, _) => lines.get("Mode").map(String::as_str),
            Answer::Nothing(_) => None,
        }
    }
}

pub(super) struct Asker<'a> {
    pub(super) endpoint: Endpoint,
    pub(super) settings: SessionSettings,
    /// The port of `/status`, for a server whose client port does not tell its status.
    pub(super) http_port: Option<u16>,
    pub(super) console: &'a Console,
}

impl Asker<'_> {
    /// Asks the given servers, and then the other members that they name.
    pub(super) async fn ask_all(&self) -> Vec<Server> {
        let given = join_all(self.endpoint.servers.iter().map(|it| self.ask(it.clone()))).await;
        let Some(members) = self.members(&given).await else { return given };
        let port = split(&given[0].address).1.unwrap_or(2181);
        let all = members.servers().iter().map(|(id, it)| (*id, self.address(it, port)));
        let all = Vec::from_iter(all);
        let find = async |(id, address): &(ServerId, String)| {
            let mut server = match find_given(&given, *id, address) {
                Some(server) => server.clone(),
                None => self.ask(address.clone()).await,
            };
            let is_shared = all.iter().filter(|other| other.1 == *address).count() > 1;
            if server.id.map_or(is_shared, |found| found != *id) {
                let cause = match self.http_port {
                    Some(_) => "another server has its HTTP port or its client port",
                    None => "its client port is unknown. Name every server in --server",
                };
                server.answer = Answer::Nothing(cause.to_owned());
            }
            Server { id: Some(*id), ..server }
        };
        join_all(all.iter().map(find)).await
    }

    /// Returns the newest configuration that one of the `given` servers has.
    async fn members(&self, given: &[Server]) -> Option<Members> {
        let texts = given.iter().filter_map(|server| server.status()?.members.as_ref());
        let all = texts.filter_map(|text| Members::read(text.as_bytes()).ok());
        let newest = all.max_by_key(Members::version);
        let is_member = |it: &Server| it.role().is_some_and(|role| role != "standalone");
        if newest.is_some() || !given.iter().any(is_member) {
            return newest;
        }
        let (session, _) = Session::open(&self.endpoint, self.settings, self.console).await.ok()?;
        let config = session.at_root().data(tree::path::CONFIG).await;
        session.close().await;
        Members::read(&config.ok()?.0?).ok()
    }

    /// Returns the client address of `member`. One without a port is assumed to have `port`.
    fn address(&self, member: &Member, port: u16) -> String {
        let client =
            if self.endpoint.tls.is_some() { &member.secure_client } else { &member.client };
        let named = client.as_ref().or(member.client.as_ref()).filter(|it| !it.is_wildcard());
        let host = named.map_or(&member.addresses[0].host, |it| &it.host).clone();
        HostPort { host, port: client.as_ref().map_or(port, |it| it.port) }.to_string()
    }

    async fn ask(&self, address: String) -> Server {
        let answer = tokio::time::timeout(self.settings.connect_timeout, self.answer(&address));
        let answer = answer.await.ok().context("it does not respond").flatten();
        let answer = answer.unwrap_or_else(|error| Answer::Nothing(format!("{error:#}")));
        let server = Server { id: None, address, answer };
        Server { id: server.status().map(|it| ServerId(it.server_id)), ..server }
    }

    async fn answer(&self, address: &str) -> Result<Answer> {
        let summary = self.summary(address).await?;
        // Apache ZooKeeper would log a warning about an HTTP request.
        if summary.get("Zookeeper version").is_some_and(|it| !it.contains("-zab")) {
            return Ok(Answer::Summary(summary, "it runs Apache ZooKeeper".to_owned()));
        }
        let settings = http_settings(&self.endpoint, self.settings.connect_timeout);
        let cause = match SourceServers::new(settings).download(address, CLIENT_STATUS_PATH).await {
            Ok(body) => return Ok(Answer::Status(api::parse(CLIENT_STATUS_PATH, &body)?)),
            Err(source::Error::Denied(_)) => {
                "it requires a login. Log in as the superuser, or pass"
            }
            Err(source::Error::Unsupported(_)) => "it is not zab-server 0.11.0 or later. Pass",
            Err(error) => return Err(error.into()),
        };
        let Some(port) = self.http_port else {
            return Ok(Answer::Summary(summary, format!("{cause} --http-port, usually 7000")));
        };
        let status = http_status(&format!("{}:{port}", split(address).0)).await?;
        Ok(Answer::Status(Box::new(status)))
    }

    async fn summary(&self, address: &str) -> Result<BTreeMap<String, String>> {
        let text = client::server_summary(address, self.endpoint.tls.as_ref()).await?;
        let lines = text.lines().filter_map(|line| line.split_once(": "));
        Ok(lines.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }
}

/// Returns the member among the `given` servers. An id is proof, whereas `address` may be a guess.
fn find_given<'a>(given: &'a [Server], id: ServerId, address: &str) -> Option<&'a Server> {
    let by_address = || given.iter().find(|it| it.id.is_none() && it.address == address);
    given.iter().find(|it| it.id == Some(id)).or_else(by_address)
}

fn split(address: &str) -> (&str, Option<u16>) {
    address.rsplit_once(':').map_or((address, None), |(host, port)| (host, port.parse().ok()))
}

/// Returns the response of the HTTP port at `address`.
pub(crate) async fn http_status(address: &str) -> Result<Status> {
    // reqwest sets up TLS even for plain HTTP, and a host may have no CA certificates.
    let _ = tls::ring_provider().install_default();
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build()?;
    let response = client.get(format!("http://{address}{STATUS_PATH}")).send().await?;
    Ok(Status::parse(&response.text().await?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_without_an_id_does_not_hide_the_others_on_its_host() {
        let given = [(None, "a:1"), (Some(ServerId(2)), "a:2")].map(|(id, address)| Server {
            id,
            address: address.to_owned(),
            answer: Answer::Nothing(String::new()),
        });
        let found = [1, 2].map(|id| &find_given(&given, ServerId(id), "a:1").unwrap().address);
        assert_eq!(found, ["a:1", "a:2"]);
    }
}
