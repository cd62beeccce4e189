//! Reacts to membership changes outside the protocol: moves the client port and rewrites the
//! configuration files.

use std::rc::Rc;

use membership::Members;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use zab::{Configurations, ServerId};

use crate::clients::listener::Acceptor;
use crate::clients::ports::ClientPorts;
use crate::config::{Config, dynamic_file, unrelated_members};
use crate::runtime::core_sink::CoreSink;

/// Applies each membership change to the client port and the configuration files, until the server
/// stops.
pub async fn watch_configurations<C: CoreSink>(
    mut configured: watch::Receiver<Option<Configurations>>,
    id: ServerId,
    config: Rc<Config>,
    acceptor: Acceptor<C>,
    mut ports: ClientPorts,
) {
    while configured.changed().await.is_ok() {
        let Some(configurations) = configured.borrow_and_update().clone() else { continue };
        let read = |text: &[u8]| Members::read(text).ok();
        let Some(current) = read(&configurations.current.text) else { continue };
        let next = configurations.next.and_then(|next| read(&next.text));
        tracing::info!(
            version = %current.version(),
            next = next.as_ref().map(|next| tracing::field::display(next.version())),
            "the ensemble membership changed"
        );
        if let Some((client, secure)) =
            current.servers().get(&id).and_then(|it| config.bound_client_addresses(it))
        {
            ports.rebind(&acceptor, &client, secure.as_ref()).await;
        }
        let Some(file) = config.rewritable_file() else { continue };
        let (path, data_dir) = (file.to_owned(), config.process.data_dir.clone());
        // The next start may find the old list again, and must not take the data for a copy.
        let has_left = unrelated_members::are_unrelated(&config, next.as_ref().unwrap_or(&current));
        let outdated = config.ensemble.members.clone().filter(|_| has_left);
        let written = spawn_blocking(move || {
            let accepted = outdated.map_or(Ok(()), |it| unrelated_members::accept(&data_dir, &it));
            dynamic_file::write(&path, id, &current, next.as_ref()).and(accepted)
        })
        .await;
        if let Ok(Err(error)) = written {
            let file = file.display();
            tracing::warn!(
                %error,
                "failed to write the new membership to {file}; zab-server restarts with the \
                 membership in its data directory, but Apache ZooKeeper would use the outdated file"
            );
        }
    }
}
