//! Decides which server a certificate may act as, and which Kerberos principals may connect.
//!
//! Only the names in the certificate and in the configuration count. DNS is never asked, in either
//! direction.

use std::collections::BTreeMap;

use tls::Certificate;
use zab::ServerId;

use crate::config::Member;
use crate::peers::refusal::Refusal;

/// The hosts that the certificates of peers must name.
#[derive(Debug, Default)]
pub(super) struct AllowedHosts {
    /// The hosts of each member of the current and the proposed configuration.
    members: BTreeMap<ServerId, Vec<String>>,
    /// `zab.unlistedObserverHosts`.
    unlisted: Vec<String>,
}

/// What an admitted peer may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trust {
    /// The peer may report configurations.
    Member,
    /// The peer only replicates. A configuration from it could make it a voter, so it is ignored.
    Observer,
}

impl AllowedHosts {
    pub(super) fn new(unlisted: Vec<String>) -> Self {
        Self { members: BTreeMap::new(), unlisted }
    }

    pub(super) fn set_members(&mut self, members: &BTreeMap<ServerId, Member>) {
        let hosts = |member: &Member| member.addresses.iter().map(|it| it.host.clone()).collect();
        self.members = members.iter().map(|(id, member)| (*id, hosts(member))).collect();
    }

    /// Returns the hosts of which the certificate of server `id` must name one.
    pub(super) fn of(&self, id: ServerId) -> Vec<String> {
        match self.members.get(&id) {
            Some(hosts) => hosts.clone(),
            None => self.of_members().chain(self.unlisted.clone()).collect(),
        }
    }

    pub(super) fn of_members(&self) -> impl Iterator<Item = String> {
        self.members.values().flatten().cloned()
    }

    /// Checks a new connection of server `id`.
    pub(super) fn admit(&self, id: ServerId, certificate: &Certificate) -> Result<(), Refusal> {
        if self.trust(id, certificate)? == Trust::Member || names_any(certificate, &self.unlisted) {
            return Ok(());
        }
        Err(Refusal(format!(
            "server {id} is not in the configuration, and {}, which is neither a member's host nor \
             in zab.unlistedObserverHosts; add the server's host to zab.unlistedObserverHosts if \
             it may replicate",
            describe(certificate)
        )))
    }

    /// Checks that a Kerberos principal names the host of a member, as Apache ZooKeeper does.
    pub(super) fn admit_principal(&self, principal: &str) -> Result<(), Refusal> {
        let mut hosts = self.members.values().flatten();
        match principal.split(['/', '@']).collect::<Vec<_>>()[..] {
            [_, host, _]
                if !principal.contains('\\') && hosts.any(|it| it.eq_ignore_ascii_case(host)) =>
            {
                Ok(())
            }
            _ => Err(Refusal(format!(
                "the principal {principal:?} is not SERVICE/HOST@REALM with the host of a server.N \
                 line"
            ))),
        }
    }

    /// Checks an open connection of server `id` against the members as they are now. The error is
    /// the reason to close it. A removed member stays connected, so that it learns of its removal.
    pub(super) fn trust(&self, id: ServerId, certificate: &Certificate) -> Result<Trust, Refusal> {
        match self.members.get(&id) {
            Some(hosts) if names_any(certificate, hosts) => Ok(Trust::Member),
            Some(hosts) => Err(Refusal(format!(
                "the peer claims to be server {id} with the hosts {hosts:?}, but {}; give it a \
                 certificate for its host in server.{id}, or set \
                 ssl.quorum.hostnameVerification=false",
                describe(certificate)
            ))),
            None if self.members.values().any(|it| names_any(certificate, it)) => Ok(Trust::Member),
            None => Ok(Trust::Observer),
        }
    }
}

fn names_any(certificate: &Certificate, hosts: &[String]) -> bool {
    hosts.iter().any(|host| certificate.names_host(host))
}

fn describe(certificate: &Certificate) -> String {
    format!("its certificate {:?} names {:?}", certificate.subject(), certificate.names())
}

#[cfg(test)]
mod tests {
    use membership::Members;
    use testkit::pki::Authority;

    use super::*;

    fn hosts(members: &str) -> AllowedHosts {
        let mut hosts = AllowedHosts::new(vec!["backup.other.test".to_owned()]);
        hosts.set_members(Members::read(members.as_bytes()).unwrap().servers());
        hosts
    }

    fn certificate(subject: &str, names: &[&str]) -> Certificate {
        Certificate::from_der(&Authority::new("CA").issue(subject, names).certificate_der).unwrap()
    }

    const MEMBERS: &str = "server.1=one.zk.test:1:2\nserver.2=two.zk.test:1:2\n";

    #[test]
    fn certificate_acts_only_as_the_servers_that_it_names() {
        let hosts = hosts(MEMBERS);
        let (member, observer) = (Some(Trust::Member), Some(Trust::Observer));
        // The trust as server 1, as server 2, and as the unlisted server 9.
        let cases = [
            ("one.zk.test", [member, None, member]),
            ("TWO.zk.test", [None, member, member]),
            ("*.zk.test", [member, member, member]),
            ("backup.other.test", [None, None, observer]),
            ("*.test", [None, None, None]),
            ("nine.zk.test", [None, None, None]),
        ];
        for (name, expected) in cases {
            let certificate = certificate("CN=peer", &[name]);
            let trust = [1, 2, 9].map(ServerId).map(|id| {
                hosts.admit(id, &certificate).and_then(|()| hosts.trust(id, &certificate)).ok()
            });
            assert_eq!(trust, expected, "{name}");
        }
    }

    /// ZooKeeper skipped its authorization check for a peer whose identity had no host.
    #[test]
    fn certificate_without_a_host_is_refused_cve_2023_44981() {
        let nameless = certificate("O=Acme", &[]);
        for id in [1, 9] {
            hosts(MEMBERS).admit(ServerId(id), &nameless).unwrap_err();
        }
    }

    #[test]
    fn removed_member_loses_its_trust_and_cannot_reconnect() {
        let (hosts, three) = (hosts(MEMBERS), certificate("CN=peer", &["three.zk.test"]));
        assert_eq!(hosts.trust(ServerId(3), &three), Ok(Trust::Observer));
        let reason = hosts.admit(ServerId(3), &three).unwrap_err().to_string();
        assert!(reason.contains("three.zk.test") && reason.contains("zab.unlistedObserverHosts"));
    }
}
