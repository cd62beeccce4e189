//! Configurations of the first release: their values, and which reading existing data selects.
//! `tests/server/start/legacy_config.rs` has the cases that also run against that release's binary.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::config::effective::effective_value;
use crate::config::{Config, Error, keys};

const BASE: &str = "dataDir=@/data\nclientPort=2181\n";
const TWO: &str = "initLimit=5\nsyncLimit=2\nzookeeper.server.1=a:1:2\nzookeeper.server.2=b:1:2\n";

/// Loads `text`, in which `@` stands for `home`.
fn load(home: &Path, text: &str) -> Result<Config, Error> {
    let file = home.join("zoo.cfg");
    fs::write(&file, text.replace('@', home.to_str().unwrap())).unwrap();
    Config::load(&file, &BTreeMap::new())
}

fn create(home: &Path, paths: &[&str]) {
    for path in paths.iter().map(|path| home.join(path)) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "1").unwrap();
    }
}

#[test]
fn legacy_value_is_applied_with_one_warning() {
    let home = tempfile::tempdir().unwrap();
    for (lines, key, value, warning) in [
        ("db.autocreate=yes", "db.autocreate", "true", "Write db.autocreate=true"),
        ("zookeeper.db.autocreate=NO", "db.autocreate", "false", "Write db.autocreate=false"),
        ("quorumListenOnAllIPs=yes", "quorumListenOnAllIPs", "true", "deprecated"),
        ("zookeeper.tickTime=7", "tickTime", "7", "Write tickTime=7"),
        ("zookeeper.jute.maxbuffer=4096", "jute.maxbuffer", "4096", "deprecated"),
        ("zookeeper.metricsProvider.httpPort=9", "metricsProvider.httpPort", "9", "deprecated"),
        ("tickTime=7\u{a0}", "tickTime", "7", "deprecated"),
        ("tickTime\u{2003}=7", "tickTime", "7", "deprecated"),
        ("snapCount=09", "snapCount", "9", "Write snapCount=9"),
        ("jute.maxbuffer=01024", "jute.maxbuffer", "1024", "deprecated"),
        ("snapCount=1099511627776", "snapCount", "2147483647", "deprecated"),
        ("preAllocSize=4194304", "preAllocSize", "2097151", "deprecated"),
        ("reconfigEnabled=yes", "reconfigEnabled", "false", "deprecated"),
        ("snapSizeLimitInKb=4G", "snapSizeLimitInKb", "4194304", "using 4194304"),
        // Both releases have a value for these, or the legacy one is unusable.
        ("snapCount=010", "snapCount", "8", "octal"),
        ("zookeeper.tickTime=junk", "tickTime", "3000", "ignored"),
    ] {
        let config = load(home.path(), &format!("{BASE}{lines}\n")).unwrap();
        assert_eq!(effective_value(&config, keys::find(key).unwrap()).unwrap(), value, "{lines}");
        let warnings = &config.warnings;
        assert!(warnings.len() == 1 && warnings[0].contains(warning), "{lines}: {warnings:?}");
    }
}

#[test]
fn plain_key_overrides_a_later_prefixed_one() {
    let home = tempfile::tempdir().unwrap();
    let config = load(home.path(), &format!("{BASE}tickTime=5\nzookeeper.tickTime=7\n")).unwrap();
    assert_eq!(config.ensemble.tick_ms, 5);
    assert!(config.warnings[0].contains("Release eb5989e read another value"));
}

#[test]
fn existing_data_selects_the_directories() {
    const APART: &str = "dataDir=@/dä\ndataLogDir=@/lä";
    const PREFIXED: &str = "dataDir=@/d\nzookeeper.dataLogDir=@/l";
    let cases: &[(&str, &[&str], [&str; 2])] = &[
        ("dataDir=@/dä", &[], ["dÃ¤", "dÃ¤"]),
        ("dataDir=@/dä", &["dä/myid"], ["dä", "dä"]),
        ("dataDir=@/dä", &["dä/version-2/log.1", "dÃ¤/version-2/snapshot.0"], ["dä", "dä"]),
        ("dataDir=@/dä", &["dÃ¤/version-2/log.1", "dä/version-2/snapshot.0"], ["dÃ¤", "dÃ¤"]),
        ("dataDir=@/dä\nlater=", &["dä/version-2/snapshot.5"], ["dä", "dä"]),
        ("dataDir=@/a\\b", &["a\\b/version-2/log.1"], ["a\\b", "a\\b"]),
        ("dataDir=@/a\\b", &["ab/version-2/log.1"], ["ab", "ab"]),
        ("dataDir=@/d\\u00e4", &["d\\u00e4/version-2/log.1"], ["d\\u00e4", "d\\u00e4"]),
        ("dataDir=@/d\\u00e4\nx=\\u", &["dä/version-2/log.1"], ["dä", "dä"]),
        ("dataDir=@/a\nzookeeper.dataDir=@/b", &["b/version-2/log.1"], ["b", "b"]),
        (
            APART,
            &["dä/version-2/snapshot.0", "dÃ¤/version-2/snapshot.0", "lä/version-2/log.1"],
            ["dä", "lä"],
        ),
        (PREFIXED, &[], ["d", "l"]),
        (PREFIXED, &["d/version-2/snapshot.5", "l/version-2/log.1"], ["d", "l"]),
        (PREFIXED, &["d/version-2/log.1"], ["d", "d"]),
    ];
    for (lines, files, expected) in cases {
        let home = tempfile::tempdir().unwrap();
        create(home.path(), files);
        let config = load(home.path(), &format!("clientPort=1\n{lines}\n")).unwrap();
        let found = [config.process.data_dir, config.process.data_log_dir];
        assert_eq!(found, expected.map(|it| home.path().join(it)), "{lines} with {files:?}");
        assert!(!config.warnings.is_empty(), "{lines}");
    }
}

#[test]
fn two_directories_with_history_are_refused() {
    let home = tempfile::tempdir().unwrap();
    create(home.path(), &["dä/version-2/log.1", "dÃ¤/version-2/log.1"]);
    let error = load(home.path(), "clientPort=1\ndataDir=@/dä\n").unwrap_err().to_string();
    assert!(error.contains("two directories hold data") && error.contains("Rename"), "{error}");
    // The form that the warnings recommend has one meaning.
    let config = load(home.path(), "clientPort=1\ndataDir=@/d\\u00e4\n").unwrap();
    assert_eq!((config.process.data_dir, config.warnings), (home.path().join("dä"), vec![]));
}

#[test]
fn existing_data_decides_whether_a_server_is_standalone() {
    let home = tempfile::tempdir().unwrap();
    let is_standalone = |lines: &str| {
        load(home.path(), &format!("{BASE}{lines}")).map(|it| it.ensemble.is_standalone()).ok()
    };
    let both = || [TWO, "standaloneEnabled=false"].map(is_standalone);
    assert_eq!(both(), [Some(false), Some(true)]);
    create(home.path(), &["data/myid"]);
    assert_eq!(both(), [Some(false), None]);
    create(home.path(), &["data/version-2/log.1"]);
    assert_eq!(both(), [Some(true), Some(true)]);
    create(home.path(), &["data/version-2/acceptedEpoch"]);
    assert_eq!(both(), [Some(false), None]);
}

#[test]
fn mistake_in_prefixed_members_never_starts_a_member_standalone() {
    let home = tempfile::tempdir().unwrap();
    for files in [&[][..], &["data/version-2/log.1", "data/version-2/acceptedEpoch"]] {
        create(home.path(), files);
        for mistake in ["zookeeper.server.3=c:x:2", "zookeeper.dynamicConfigFile=@/missing"] {
            assert!(load(home.path(), &format!("{BASE}{TWO}{mistake}\n")).is_err(), "{mistake}");
        }
    }
}

#[test]
fn downgrade_is_refused_if_the_first_release_would_read_another_directory() {
    let home = tempfile::tempdir().unwrap();
    create(home.path(), &["old-ä/version-2/log.1"]);
    let check = |lines: &str| {
        let config = load(home.path(), &format!("clientPort=2181\n{lines}\n")).unwrap();
        crate::config::downgrade::check_directories(&config, &BTreeMap::new())
    };
    for lines in ["dataDir=@/new-ä", "dataDir=@/old-\\u00e4", "dataDir=@/d\ndataLogDir=@/new-ä"] {
        let refused = check(lines).unwrap_err().to_string();
        assert!(refused.contains("would start empty"), "{refused}");
    }
    check("dataDir=@/data").unwrap();
    check("dataDir=@/old-ä").unwrap();
}

#[test]
fn dynamic_file_with_other_settings_is_never_replaced() {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("members"), format!("{TWO}tickTime=7\n")).unwrap();
    let lines = format!("{BASE}reconfigEnabled=true\ndynamicConfigFile=@/members\n");
    let ensemble = load(home.path(), &lines).unwrap().ensemble;
    assert_eq!((ensemble.tick_ms, ensemble.reconfig), (7, None));
    assert_eq!(ensemble.members.unwrap().servers().len(), 2);
}
