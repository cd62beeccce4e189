//! The commands of the scripts that affect one server.

use std::error::Error;

use crate::world::World;

/// Injects a fault that affects one server.
pub(crate) fn server_fault(world: &mut World, name: &str, pod: &str) -> Result<(), Box<dyn Error>> {
    match name {
        "foreign-volume" => {
            world.servers.isolated.insert(pod.to_owned(), "e2");
        }
        "isolate" => {
            world.servers.isolated.insert(pod.to_owned(), "e1");
        }
        "damage-tree" => {
            world.servers.wrong.insert(pod.to_owned());
        }
        "serve-when-wrong" => {
            world.servers.serving_when_wrong.insert(pod.to_owned());
        }
        "keep-loading" => {
            world.servers.isolated.insert(pod.to_owned(), "e1");
            world.servers.recovering.insert(pod.to_owned());
        }
        "let-join" => {
            world.servers.isolated.remove(pod);
            world.servers.recovering.remove(pod);
        }
        "lose-node" => world.cut_off(pod),
        other => return Err(format!("unknown command {other}").into()),
    }
    Ok(())
}
