//! Writes the configuration files after a reconfiguration in the same way as Apache ZooKeeper, so
//! that either server can replace the other.
//!
//! ```text
//! zoo.cfg                       the other keys, and dynamicConfigFile=<the newest dynamic file>
//! zoo.cfg.dynamic.300000002     the current members; the suffix is their version
//! zoo.cfg.dynamic.next          the proposed members, with a version line
//! zoo.cfg.bak                   zoo.cfg before the members were moved out of it
//! ```
//!
//! zab-server does not depend on these files. See [`StartupMembers`](super::StartupMembers).

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use membership::{Member, Members, properties};
use zab::ServerId;

use super::keys;
use super::keys::security_keys::SECURE_CLIENT_PORT;

/// Writes the current configuration, and the proposed one if any, next to `file`.
///
/// Files that are already correct are left unchanged. If server `id` is not in the current
/// configuration, only the proposed one is written, because the server could not restart without
/// its own line.
///
/// # Errors
/// If a file cannot be written. `file` then keeps its previous content.
pub fn write(
    file: &Path,
    id: ServerId,
    current: &Members,
    next: Option<&Members>,
) -> io::Result<()> {
    // Apache ZooKeeper follows symbolic links and changes their target.
    let file = fs::canonicalize(file)?;
    // Keep the permissions, because the file may contain the superuser's digest.
    let mode = fs::metadata(&file)?.permissions().mode();
    let replace = |file: &Path, content: &[u8]| store::volume::replace(file, content, Some(mode));
    let next_file = next_file(&file);
    if let Some(next) = next {
        replace(
            &next_file,
            format!("{}\nversion={:x}", next.dynamic_file_text(), next.version().0).as_bytes(),
        )?;
    }
    let Some(own) = current.servers().get(&id) else { return Ok(()) };
    let dynamic = with_suffix(&file, &format!(".dynamic.{:x}", current.version().0));
    let before = tls::small_file::read(&file)?;
    let after = edited(&before, &dynamic, own)?;
    let found = tls::small_file::read(&dynamic).ok().and_then(|text| Members::read(&text).ok());
    if found.is_none_or(|found| found.dynamic_file_text() != current.dynamic_file_text()) {
        replace(&dynamic, current.dynamic_file_text().as_bytes())?;
    }
    if before != after {
        if !names_dynamic_file(&before) {
            replace(&with_suffix(&file, ".bak"), &before)?;
        }
        replace(&file, &after)?;
    }
    if next.is_none() && next_file.exists() {
        fs::remove_file(&next_file)?;
    }
    Ok(())
}

/// Returns the file with the proposed members, given the main file.
pub(super) fn next_file(file: &Path) -> PathBuf {
    with_suffix(file, ".dynamic.next")
}

fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = OsString::from(file);
    name.push(suffix);
    name.into()
}

fn names_dynamic_file(file: &[u8]) -> bool {
    let lines = properties::parse(file).unwrap_or_default();
    lines.iter().any(|line| line.key.trim() == keys::DYNAMIC_CONFIG_FILE.name)
}

/// Returns `file` without the keys that have moved to `dynamic`, and with `dynamicConfigFile` set
/// to that path. All other lines, including comments, are kept.
fn edited(file: &[u8], dynamic: &Path, own: &Member) -> io::Result<Vec<u8>> {
    let invalid = |reason: &str| io::Error::new(io::ErrorKind::InvalidData, reason);
    let path = dynamic.to_str().filter(|path| path.is_ascii() && !path.contains('\\'));
    let path =
        path.ok_or_else(|| invalid("the path contains a backslash or a non-ASCII character"))?;
    let properties = properties::parse(file).map_err(|error| invalid(&error.message))?;
    let moved = |key: &str| {
        let key = key.strip_prefix("zookeeper.").unwrap_or(key);
        let moved = ["server.", "group", "weight", keys::DYNAMIC_CONFIG_FILE.name, "peerType"];
        moved.iter().any(|start| key.starts_with(start))
            || (own.client.is_some() && key.starts_with(keys::CLIENT_PORT.name))
            || (own.secure_client.is_some() && key.starts_with(SECURE_CLIENT_PORT.name))
    };
    let moved: BTreeSet<usize> =
        properties.iter().filter(|it| moved(it.key.trim())).map(|it| it.line).collect();
    let (mut edited, mut is_moved, mut is_continued) = (Vec::new(), false, false);
    for (index, line) in file.split_inclusive(|byte| *byte == b'\n').enumerate() {
        let text = line.strip_suffix(b"\n").unwrap_or(line);
        let text = text.strip_suffix(b"\r").unwrap_or(text);
        if text.contains(&b'\r') {
            return Err(invalid("the file has mixed line endings"));
        }
        if !is_continued {
            is_moved = moved.contains(&(index + 1));
        }
        is_continued = text.iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1;
        if !is_moved {
            edited.extend_from_slice(line);
        }
    }
    if edited.last().is_some_and(|byte| *byte != b'\n') {
        edited.push(b'\n');
    }
    edited.extend_from_slice(format!("{}={path}\n", keys::DYNAMIC_CONFIG_FILE.name).as_bytes());
    Ok(edited)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBERS: &str = "server.1=a:1:2;3\nserver.2=b:1:2:observer;3\nversion=";

    fn members(version: &str) -> Members {
        Members::read(format!("{MEMBERS}{version}").as_bytes()).unwrap()
    }

    #[test]
    fn members_move_from_the_main_file_to_a_dynamic_file() {
        let home = tempfile::tempdir().unwrap();
        let home = home.path().canonicalize().unwrap();
        let file = home.join("zoo.cfg");
        let before = "# ours\ntickTime=2000\nserver.1=a:1:2\nserver.2=b:\\\n  1:2\nclientPort=3\n\
                      peerType=observer\ndataDir=/d";
        fs::write(&file, before).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o400)).unwrap();

        write(&file, ServerId(1), &members("0"), Some(&members("100000005"))).unwrap();
        let next = fs::read_to_string(home.join("zoo.cfg.dynamic.next")).unwrap();
        let lines = "server.1=a:1:2:participant;0.0.0.0:3\nserver.2=b:1:2:observer;0.0.0.0:3";
        assert_eq!(next, format!("{lines}\nversion=100000005"));

        write(&file, ServerId(1), &members("100000005"), None).unwrap();
        assert!(!home.join("zoo.cfg.dynamic.next").exists());
        assert_eq!(fs::read_to_string(home.join("zoo.cfg.dynamic.100000005")).unwrap(), lines);
        let dynamic = home.join("zoo.cfg.dynamic.100000005");
        let expected =
            format!("# ours\ntickTime=2000\ndataDir=/d\ndynamicConfigFile={}\n", dynamic.display());
        assert_eq!(fs::read_to_string(&file).unwrap(), expected);
        assert_eq!(fs::read_to_string(home.join("zoo.cfg.bak")).unwrap(), before);
        for name in ["zoo.cfg", "zoo.cfg.bak"] {
            assert_eq!(fs::metadata(home.join(name)).unwrap().permissions().mode() & 0o777, 0o400);
        }

        // A removed server keeps the file with its own line, so that it can still start.
        write(&file, ServerId(3), &members("200000001"), None).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), expected);
    }

    #[test]
    fn client_port_stays_in_the_main_file_until_the_server_line_has_it() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("zoo.cfg");
        fs::write(&file, "server.1=a:1:2\nclientPort=3\n").unwrap();
        let without = Members::read(b"server.1=a:1:2\nversion=100000000").unwrap();
        write(&file, ServerId(1), &without, None).unwrap();
        assert!(fs::read_to_string(&file).unwrap().starts_with("clientPort=3\ndynamicConfigFile="));

        write(&file, ServerId(1), &members("100000005"), None).unwrap();
        assert!(!fs::read_to_string(&file).unwrap().contains("clientPort"));
    }
}
