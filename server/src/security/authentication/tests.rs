//! Tests of loading and reloading JAAS files. The interoperability tests cover keytabs.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;

use sasl::{DigestClient, Exchange, Login, Service, Step};
use tempfile::TempDir;

use super::files::Files;
use super::reload::Authentication;
use crate::config::{AuthConfig, Config};

const PROVIDER: &str = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
const QUORUM: &str = "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true";

/// Writes a JAAS file, and returns the settings that name it in `SERVER_JVMFLAGS`.
fn configure(jaas: &str, lines: &str) -> (TempDir, AuthConfig) {
    let directory = TempDir::new().unwrap();
    let (jaas_file, file) = (directory.path().join("jaas.conf"), directory.path().join("zoo.cfg"));
    fs::write(&jaas_file, jaas).unwrap();
    fs::write(&file, format!("dataDir=/d\nclientPort=1\n{lines}\n")).unwrap();
    let flags = format!("-Djava.security.auth.login.config={} -Dword=hunter2", jaas_file.display());
    let environment = BTreeMap::from([("SERVER_JVMFLAGS".to_owned(), flags)]);
    (directory, Config::load(&file, &environment).unwrap().process.auth)
}

fn start(jaas: &str, lines: &str) -> Result<Arc<Authentication>, String> {
    Authentication::start(&configure(jaas, lines).1).map_err(|error| format!("{error:#}"))
}

fn accepts(authentication: &Authentication, user: &str, password: &str) -> bool {
    let (server, mut exchange) = (authentication.clients(), Exchange::default());
    let mut step = |token: &[u8]| server.step(&mut exchange, token, &|_| Vec::new());
    let Ok(Step::Continue(challenge)) = step(b"") else { panic!("expected a challenge") };
    let mut client = DigestClient::new(Service::CLIENT, &Login::new(user, password), [0; 16]);
    step(&client.respond(&challenge).unwrap()).is_ok()
}

#[test]
fn clients_are_the_users_of_the_configured_section() {
    let jaas = "Server { M required user_a=a; }; Other { M required user_b=\"${word}\"; };";
    let authentication = start(jaas, "sasl.serverconfig=Other").unwrap();
    assert!(accepts(&authentication, "b", "hunter2"));
    assert!(!accepts(&authentication, "a", "a"));
}

#[test]
fn path_of_the_jaas_file_may_have_properties() {
    let (directory, mut config) = configure("Server { M required user_a=a; };", "");
    let up = "../".repeat(std::env::current_dir().unwrap().components().count());
    let path = format!("${{user.dir}}/{up}{}${{/}}jaas.conf", directory.path().display());
    config.jaas_file = Some(path.into());
    assert!(accepts(&Authentication::start(&config).unwrap(), "a", "a"));
}

#[test]
fn super_password_replaces_a_password_and_adds_no_user() {
    let line = "SASLAuthenticationProvider.superPassword=new";
    let authentication = start("Server { M required user_super=old; };", line).unwrap();
    assert!(accepts(&authentication, "super", "new") && !accepts(&authentication, "super", "old"));
    assert!(!accepts(&start("Server { M required; };", line).unwrap(), "super", "new"));
}

#[test]
fn unusable_file_stops_only_a_server_that_asks_for_sasl() {
    let jaas = "Server {\nM required user_a=\"hunter2\" };";
    assert!(!start(jaas, "").unwrap().clients().has_credentials());
    for lines in [PROVIDER, QUORUM, "sessionRequireClientSASLAuth=true"] {
        let error = start(jaas, lines).unwrap_err();
        assert!(error.contains("jaas.conf: line 2: expected") && !error.contains("hunter2"));
    }
    assert!(!start("", PROVIDER).unwrap().clients().has_credentials());
}

#[test]
fn kerberos_login_needs_a_readable_keytab() {
    let error = |options| {
        start(&format!("Server {{ a.Krb5LoginModule required {options}; }};"), PROVIDER)
            .unwrap_err()
    };
    assert!(error("useTicketCache=true").contains("line 1: a Kerberos login needs keyTab="));
    assert!(error("keyTab=no.keytab principal=a").contains("keytab no.keytab: No such file"));
}

#[test]
fn quorum_sasl_needs_both_sections() {
    let server = "QuorumServer { M required user_a=b; };";
    let learner = "QuorumLearner { M required username=a password=b; };";
    let kerberos = "QuorumServer { a.Krb5LoginModule required; };";
    let authentication = start(&format!("{server}{learner}"), QUORUM).unwrap();
    assert!(authentication.quorum().passwords.contains("a"));
    assert_eq!(authentication.quorum().login.as_ref().unwrap().user(), "a");
    assert!(start(server, QUORUM).unwrap_err().contains("needs a section \"QuorumLearner\""));
    assert!(start(learner, QUORUM).unwrap_err().contains("needs a section \"QuorumServer\""));
    assert!(start(kerberos, QUORUM).unwrap_err().contains("a Kerberos login needs keyTab"));
    start(kerberos, PROVIDER).unwrap();
}

#[test]
fn reload_keeps_working_credentials_until_the_file_is_usable() {
    let (_directory, config) = configure("Server { M required user_a=old; };", "");
    let authentication = Authentication::start(&config).unwrap();
    let reload = |jaas: &str| {
        fs::write(config.jaas_file.as_ref().unwrap(), jaas).unwrap();
        authentication.load(&config, &mut Files::default())
    };
    for unusable in ["", "Server { M required user_a=new"] {
        reload(unusable).unwrap_err();
        assert!(accepts(&authentication, "a", "old"));
    }
    reload("Server { M required user_a=new; };").unwrap();
    assert!(accepts(&authentication, "a", "new") && !accepts(&authentication, "a", "old"));
}
