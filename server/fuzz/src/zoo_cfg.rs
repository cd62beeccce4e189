//! Configuration files: the properties syntax, every key, and the member lines.

use zab_server::config::Config;

pub(crate) fn run(input: &[u8]) {
    if let Err(error) = Config::parse(input) {
        assert!(!error.to_string().is_empty(), "an error has a message");
    }
}

/// Returns the files with which the configuration tests start Apache ZooKeeper.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let cases = String::from_utf8_lossy(include_bytes!("../../testdata/zoo_cfg/starts.txt"));
    let cases = cases.replace("@HOME@", "").replace("@P", "218").replace('@', "");
    let files = cases.split("\n== ").skip(1).filter_map(|case| case.split_once('\n'));
    files.map(|(_, files)| files.split("\n--").next().unwrap_or_default().into()).collect()
}
