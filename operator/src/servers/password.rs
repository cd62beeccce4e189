//! Generates and hashes the superuser password, which the operator needs to change an ensemble's
//! membership.

use std::fs::File;
use std::io::{self, Read as _};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use planner::names::{DIGEST_KEY, PASSWORD_KEY, USERNAME_KEY};
use planner::objects::secret::Digests;
use serde_json::{Value, json};
use sha1::{Digest as _, Sha1};

/// The number of random bytes in a generated password.
const PASSWORD_BYTES: usize = 24;

/// Returns a random password.
///
/// # Errors
/// Fails if `/dev/urandom` cannot be read.
pub fn random() -> io::Result<String> {
    let mut bytes = [0; PASSWORD_BYTES];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(hex::encode(bytes))
}

/// Generates the Secret's data: a random password and its digest.
///
/// # Errors
/// Fails if `/dev/urandom` cannot be read.
pub fn generate() -> io::Result<Value> {
    let password = random()?;
    let digest = digest(&password);
    Ok(json!({ PASSWORD_KEY: password, DIGEST_KEY: digest }))
}

/// Returns the value of `DigestAuthenticationProvider.superDigest` for the user `super` with this
/// password.
pub fn digest(password: &str) -> String {
    digest_of("super", password)
}

fn digest_of(user: &str, password: &str) -> String {
    let hash = Sha1::digest(format!("{user}:{password}").as_bytes());
    format!("{user}:{}", STANDARD.encode(hash))
}

/// Computes the digests of a Secret as the API server returns it.
pub fn digests(secret: &Value) -> Digests {
    let text = |key: &str| {
        let bytes = STANDARD.decode(secret["data"][key].as_str()?).ok()?;
        String::from_utf8(bytes).ok().filter(|text| !text.is_empty())
    };
    let user = text(USERNAME_KEY).unwrap_or_else(|| "super".to_owned());
    let expected = text(PASSWORD_KEY).map(|password| digest_of(&user, &password));
    Digests { expected, stored: text(DIGEST_KEY) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_matches_apache_zookeeper() {
        assert_eq!(digest("secret"), "super:lK75jTNcA+U9vtVEw5vB51mj/w4=");
    }

    #[test]
    fn missing_empty_or_binary_password_has_no_digest() {
        let expected = |data: Value| digests(&json!({ "data": data })).expected;
        assert_eq!(expected(json!({ "password": "c2VjcmV0" })), Some(digest("secret")));
        for data in [Value::Null, json!({ "password": "" }), json!({ "password": "/w==" })] {
            assert_eq!(expected(data), None);
        }
    }

    #[test]
    fn digest_uses_the_username_in_the_secret() {
        let secret = json!({ "data": { "username": "YWRtaW4=", "password": "c2VjcmV0" } });
        assert_eq!(digests(&secret).expected.unwrap(), "admin:fvr2cB/fjGeAiX8g1aGhUm3ZICk=");
    }

    #[test]
    fn generated_passwords_differ() {
        let [one, two] = [(); 2].map(|()| generate().unwrap()[PASSWORD_KEY].clone());
        assert_ne!(one, two);
        assert_eq!(one.as_str().unwrap().len(), 2 * PASSWORD_BYTES);
    }
}
