//! Reads the CAs of the write workload from a volume that the kubelet updates.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::Context as _;

/// A file with the CAs to trust, as PEM. The workload uses TLS while the file has content, and
/// opens new sessions when it changes.
#[derive(Clone, Debug, Default)]
pub struct TrustFile(pub Option<PathBuf>);

impl TrustFile {
    pub(crate) fn read(&self) -> anyhow::Result<Vec<u8>> {
        let Some(path) = &self.0 else { return Ok(Vec::new()) };
        read_from_volume(path)
            .with_context(|| format!("failed to read the CAs in {}", path.display()))
    }
}

/// The kubelet points the link `..data` at a new directory and then deletes the old one. An `open`
/// that has already followed the old link fails, although the volume always had the file.
fn read_from_volume(path: &Path) -> io::Result<Vec<u8>> {
    let version = || fs::read_link(path.with_file_name("..data")).ok();
    loop {
        let before = version();
        match fs::read(path) {
            Err(_) if version() != before => {}
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::thread;
    use std::time::Duration;

    use tempfile::TempDir;

    use super::*;

    /// Writes `version` of the volume in the order in which the kubelet does.
    fn publish(volume: &Path, version: u32) {
        let name = format!("..{version}");
        fs::create_dir(volume.join(&name)).unwrap();
        fs::write(volume.join(&name).join("ca.crt"), "CA").unwrap();
        symlink(name, volume.join("..data_tmp")).unwrap();
        fs::rename(volume.join("..data_tmp"), volume.join("..data")).unwrap();
        if let Some(previous) = version.checked_sub(1) {
            fs::remove_dir_all(volume.join(format!("..{previous}"))).unwrap();
        }
    }

    fn mount() -> (TempDir, TrustFile) {
        let volume = TempDir::new().unwrap();
        let path = volume.path().join("ca.crt");
        publish(volume.path(), 0);
        symlink("..data/ca.crt", &path).unwrap();
        (volume, TrustFile(Some(path)))
    }

    #[test]
    fn file_is_read_while_the_volume_is_updated() {
        let (volume, file) = mount();
        // On one CPU, each update interrupts the reader, often inside `open`.
        #[cfg(target_os = "linux")]
        {
            let mut cpus = rustix::thread::CpuSet::new();
            cpus.set(rustix::thread::sched_getcpu());
            rustix::thread::sched_setaffinity(None, &cpus).unwrap();
        }
        thread::scope(|scope| {
            let kubelet = scope.spawn(|| {
                for version in 1..=2000 {
                    thread::sleep(Duration::from_micros(500));
                    publish(volume.path(), version);
                }
            });
            while !kubelet.is_finished() {
                assert_eq!(file.read().unwrap(), b"CA");
            }
        });
    }

    #[test]
    fn file_that_the_volume_lacks_is_an_error() {
        let (volume, file) = mount();
        fs::remove_file(volume.path().join("..data/ca.crt")).unwrap();
        let error = file.read().unwrap_err().to_string();
        assert!(error.contains("ca.crt"), "{error}");
    }
}
