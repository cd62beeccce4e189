//! Tests that no error quotes a secret that was given in the wrong place.

use std::fs;

use crate::command::{run, zab};

/// Every secret in these tests contains this word.
const MARK: &str = "kestrel";

const PEM: &str = "-----BEGIN PRIVATE KEY-----\nMIIE/kestrel\n-----END PRIVATE KEY-----";
const JSON: &str = r#"{"type": "service_account", "private_key": "a/kestrel"}"#;
const CONNECTION_STRING: &str = "AccountName=a;AccountKey=kestrel==";
const SECRETS: [&str; 4] = [PEM, JSON, "/u3+7QAAAAIAAAAB/kestrel", "kestrel"];

const LIST: &str = "ls --server=127.0.0.1:1 --connect-timeout=1ms";
const S3: &str = "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b backup list s3://b";
const GOOGLE: &str = "backup list gs://b";

/// Runs the words of `line`, with `value` in place of `%`. Words in capitals set variables.
fn output(line: &str, value: &str) -> String {
    let mut command = zab(&[]);
    command.current_dir(env!("CARGO_MANIFEST_DIR"));
    command.env("ZABCLI_STORE_ENDPOINT", "http://127.0.0.1:1");
    for word in line.split(' ') {
        match word.split_once('=').filter(|_| word.starts_with(char::is_uppercase)) {
            Some((name, text)) => command.env(name, text.replace('%', value)),
            None => command.arg(word.replace('%', value)),
        };
    }
    let outcome = run(&mut command, b"");
    outcome.stdout + &outcome.stderr
}

#[test]
fn path_settings_show_a_mistyped_path_but_no_secret() {
    let trusted = "../../server/tls/testdata/ca.crt";
    for line in [
        format!("{LIST} --user=a --password-file=%"),
        format!("{LIST} ZABCLI_USER=a ZABCLI_PASSWORD_FILE=%"),
        format!("{LIST} ZABCLI_TLS_CA=%"),
        format!("{LIST} --tls SSL_CERT_FILE=%"),
        format!("{LIST} --tls-ca=ca.p12 --tls-ca-password-file=%"),
        format!("{LIST} --tls-ca={trusted} ZABCLI_TLS_CERT=%"),
        format!("{LIST} --tls-ca={trusted} --tls-cert=a.p12 --tls-cert-password-file=%"),
        format!("{LIST} --tls-ca={trusted} --tls-cert={trusted} --tls-key=%"),
        format!("{LIST} --binding=%"),
        format!("{LIST} --server-config=%"),
        "status --kubeconfig=%".to_owned(),
        format!("{S3} ZABCLI_STORE_CA=%"),
        format!("{S3} ZABCLI_STORE_CREDENTIALS=%"),
        format!("{S3} AWS_CA_BUNDLE=%"),
        format!("{GOOGLE} GOOGLE_APPLICATION_CREDENTIALS=%"),
        format!("{GOOGLE} GOOGLE_APPLICATION_CREDENTIALS=% GOOGLE_SERVICE_ACCOUNT=%"),
    ] {
        let error = output(&line, "/no/such/file");
        assert!(error.contains("/no/such/file"), "{line}: {error}");
        for secret in SECRETS {
            let error = output(&line, secret);
            assert!(error.contains("hidden") && !error.contains(MARK), "{line}: {error}");
        }
    }
}

#[test]
fn parsers_and_the_help_quote_no_secret() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let encoded_twice = serde_json::to_string(JSON).unwrap();
    fs::write(&file, &encoded_twice).unwrap();
    let google = |variable: &str| format!("{GOOGLE} {variable}=%");
    for (line, value, expected) in [
        (google("GOOGLE_APPLICATION_CREDENTIALS"), JSON, "belongs in GOOGLE_SERVICE_ACCOUNT_KEY"),
        (google("GOOGLE_APPLICATION_CREDENTIALS"), file.path().to_str().unwrap(), "invalid type"),
        (google("GOOGLE_SERVICE_ACCOUNT_KEY"), encoded_twice.as_str(), "invalid type"),
        (format!("{S3} AWS_SESSION_TOKEN=%"), "a\nkestrel", "line break"),
        ("acl set /a digest:alice:%".to_owned(), MARK, "invalid value"),
        ("backup list %".to_owned(), CONNECTION_STRING, "connection string"),
        ("backup list --help ZABCLI_STORE_CA=% ZABCLI_STORE_CREDENTIALS=%".to_owned(), PEM, "CAs"),
        (format!("{LIST} / --tls-key %"), PEM, "unexpected argument"),
        (format!("{LIST} / --digest %"), "alice:kestrel", "unexpected argument"),
        (format!("{LIST} / --digest=%"), "alice:kestrel", "unexpected value"),
        ("ls --server=%".to_owned(), "alice:kestrel/a@127.0.0.1:1", "contains a login"),
    ] {
        let text = output(&line, value);
        assert!(text.contains(expected) && !text.contains(MARK), "{line}: {text}");
    }
}
