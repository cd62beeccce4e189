//! Dynamic reconfiguration of a local ensemble.
//!
//! [`Ensemble::start_among`] writes a server's configuration file for its first start. After that,
//! the server maintains the file itself.

use anyhow::{Context as _, Result, ensure};
use client::{Client, Watch};
use jute::Text;
use jute::request::ReconfigRequest;

use crate::local::clients::Clients;
use crate::local::ensemble::Ensemble;
use crate::local::server::{Kind, TIMEOUT};
use crate::wait::poll_for;

/// The digest credentials of the superuser, which may change the membership.
pub const SUPER_CREDENTIALS: &[u8] = b"super:secret";

const RECONFIGURABLE: &str = "reconfigEnabled=true\nstandaloneEnabled=false\n\
                              DigestAuthenticationProvider.superDigest=\
                              super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n";

/// The znode that holds the current configuration.
pub const CONFIG_PATH: &str = "/zookeeper/config";

impl Ensemble {
    /// Prepares servers that allow reconfiguration. Any subset of them can be the members.
    ///
    /// # Errors
    /// Fails if the scratch directory cannot be created.
    pub fn reconfigurable(name: &str, kinds: &[Kind]) -> Result<Self> {
        let mut ensemble = Self::with_lines(name, kinds, RECONFIGURABLE)?;
        if kinds.contains(&Kind::Java) {
            // Otherwise the first Apache ZooKeeper server makes the tests' clients reconnect.
            let own = Vec::from_iter(ensemble.ids().filter(|id| ensemble.kind(*id) == Kind::Zab));
            ensemble.set(&own, "zab.sessionPasswords", "derived");
        }
        Ok(ensemble)
    }

    /// Waits until these servers all report the member lines `members` under the same configuration
    /// version. Returns that version in hexadecimal.
    ///
    /// # Errors
    /// Fails after [`TIMEOUT`].
    pub fn wait_for_members(
        &self,
        clients: &Clients,
        ids: &[u8],
        members: &[String],
    ) -> Result<String> {
        let mut version = None;
        for id in ids {
            let (client, _events) = clients.connect(&self.address(*id))?;
            let seen = poll_for(TIMEOUT, "the servers to report the new membership", || {
                let (text, _) = clients.wait(client.get_data(CONFIG_PATH, Watch::No))?;
                let text = String::from_utf8(text.unwrap_or_default().to_vec())?;
                let (lines, seen) =
                    text.rsplit_once("\nversion=").context("the configuration has no version")?;
                let mut lines: Vec<_> = lines.lines().collect();
                lines.sort_unstable();
                let mut expected: Vec<_> = members.iter().map(String::as_str).collect();
                expected.sort_unstable();
                ensure!(lines == expected, "server {id} reports {text}");
                ensure!(
                    version.as_deref().is_none_or(|it| it == seen),
                    "versions differ: {version:?} and {seen}"
                );
                Ok(Some(seen.to_owned()))
            })?;
            version = Some(seen);
            // Closing may fail, because a server disconnects its clients when its role changes.
            let _ = clients.wait(client.close());
        }
        version.context("no server ids were given")
    }
}

/// The arguments of a `reconfig` request.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    /// The comma-separated lines of members to add or modify.
    pub joining: Option<&'a str>,
    /// The comma-separated ids of members to remove.
    pub leaving: Option<&'a str>,
    /// The complete new member list, for a non-incremental change.
    pub members: Option<&'a str>,
    /// The configuration version that the change applies to, or -1 for any version.
    pub from: i64,
}

impl<'a> Change<'a> {
    /// An empty change.
    pub const NONE: Self = Self { joining: None, leaving: None, members: None, from: -1 };

    /// Returns the wire request for this change.
    #[must_use]
    pub fn request(self) -> ReconfigRequest<'a> {
        ReconfigRequest {
            joining: self.joining.map_or(Text::NULL, Text::from),
            leaving: self.leaving.map_or(Text::NULL, Text::from),
            new_members: self.members.map_or(Text::NULL, Text::from),
            current_config_id: self.from,
        }
    }

    /// Sends the change and returns the new configuration.
    ///
    /// # Errors
    /// Returns the server's error, or the connection error.
    pub async fn send(self, client: &Client) -> client::Result<String> {
        let (text, _stat) = client.reconfig(&self.request()).await?;
        Ok(String::from_utf8_lossy(&text.unwrap_or_default()).into_owned())
    }
}
