//! The TLS keys of later releases of Apache ZooKeeper.

use zab_server::config::Config;

#[test]
fn key_that_restricts_an_open_port_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let load = |lines: String, flags: &str| {
        std::fs::write(&file, format!("dataDir=/d\nclientPort=1\n{lines}")).unwrap();
        Config::load(file.path(), &[("JVMFLAGS".to_owned(), flags.to_owned())].into())
    };
    let quorum = "sslQuorum=true\nssl.quorum.keyStore.location=/k";
    for (key, open) in [
        ("ssl.server.trustStore.location", "secureClientPort=2\nssl.keyStore.location=/k"),
        ("ssl.quorum.server.trustStore.location", quorum),
        ("ssl.quorum.client.keyStore.location", quorum),
        ("metricsProvider.httpsPort", ""),
    ] {
        for refused in [
            load(format!("{open}\n{key}=7"), ""),
            load(format!("{open}\nzookeeper.{key}=7"), ""),
            load(open.to_owned(), &format!("-Dzookeeper.{key}=7")),
        ] {
            assert!(refused.unwrap_err().to_string().contains(key));
        }
        load(format!("{open}\n{key}=7\nzab.ignoreNewerTlsKeys=true"), "").unwrap();
        load(format!("metricsProvider.httpPort=0\n{key}=7"), "").unwrap();
    }
}
