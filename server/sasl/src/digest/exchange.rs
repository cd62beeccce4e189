//! The two sides of one DIGEST-MD5 exchange.

use secrecy::{ExposeSecret as _, SecretString};
use subtle::ConstantTimeEq as _;

use super::credentials::{Login, Passwords};
use super::directives::{Directives, push_quoted};
use super::verifier::{Service, Transcript, Verifier};
use crate::failure::{Failure, quoted};

/// The accepting side.
#[derive(Debug)]
pub struct DigestServer {
    service: Service,
    nonce: String,
}

/// A successful exchange.
#[derive(Debug, PartialEq, Eq)]
pub struct Accepted {
    /// The name whose password the connecting side proved.
    pub user: String,
    /// The last token, for the connecting side.
    pub token: Vec<u8>,
}

/// A response that fits the challenge. Its password is not checked yet.
pub(crate) struct Response<'a> {
    pub(crate) user: String,
    proof: &'a [u8],
    transcript: Transcript<'a>,
}

impl DigestServer {
    /// Starts an exchange. `random` becomes the nonce, and must never repeat.
    #[must_use]
    pub fn new(service: Service, random: [u8; 16]) -> Self {
        Self { service, nonce: hex::encode(random) }
    }

    /// Returns the answer to the connecting side's empty token.
    #[must_use]
    pub fn challenge(&self) -> Vec<u8> {
        let (realm, nonce) = (self.service.realm, &self.nonce);
        format!("realm=\"{realm}\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess").into_bytes()
    }

    /// Checks the response to the challenge.
    ///
    /// # Errors
    ///
    /// Fails if the response belongs to another exchange, or proves no password in `passwords`.
    pub fn verify(self, response: &[u8], passwords: &Passwords) -> Result<Accepted, Failure> {
        let service = self.service;
        self.read(response, |response| {
            let verifier = passwords.verifier(service, &response.user);
            let token = verifier.as_ref().and_then(|verifier| response.prove(verifier));
            let token = token.ok_or_else(|| response.refusal(verifier.is_some()))?;
            Ok(Accepted { user: response.user, token })
        })
    }

    /// Checks everything but the password, and passes the response to `check`.
    pub(crate) fn read<T>(
        self,
        token: &[u8],
        check: impl FnOnce(Response) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let directives = Directives::parse(token)?;
        let (nonce, uri) = (directives.required("nonce")?, directives.required("digest-uri")?);
        if nonce != self.nonce.as_bytes() {
            return Err(Failure::new("the DIGEST-MD5 response answers another challenge"));
        }
        expect("realm", directives.required("realm")?, self.service.realm)?;
        expect("digest-uri", uri, self.service.uri)?;
        expect("qop", directives.optional("qop")?.unwrap_or(b"auth"), "auth")?;
        expect("nc", directives.optional("nc")?.unwrap_or(b"00000001"), "00000001")?;
        expect("charset", directives.optional("charset")?.unwrap_or(b"utf-8"), "utf-8")?;
        let transcript = Transcript {
            nonce,
            client_nonce: directives.required("cnonce")?,
            uri,
            authorization_id: directives.optional("authzid")?,
        };
        // A client that omits `charset` sends its name in ISO 8859-1.
        let user = directives.required("username")?;
        let latin1 = |_| user.iter().copied().map(char::from).collect();
        let user = str::from_utf8(user).map_or_else(latin1, str::to_owned);
        check(Response { user, proof: directives.required("response")?, transcript })
    }
}

impl Response<'_> {
    /// Returns the last token if the response proves the password of `verifier`.
    pub(crate) fn prove(&self, verifier: &Verifier) -> Option<Vec<u8>> {
        let proven = verifier.client_proof(&self.transcript).as_bytes().ct_eq(self.proof);
        let token = || format!("rspauth={}", verifier.server_proof(&self.transcript)).into_bytes();
        bool::from(proven).then(token)
    }

    /// Returns the failure for a response that proves no password.
    pub(crate) fn refusal(&self, user_is_known: bool) -> Failure {
        let user = quoted(&self.user);
        Failure::new(if user_is_known {
            format!("the DIGEST-MD5 password of the user {user} is wrong")
        } else {
            format!("the DIGEST-MD5 user {user} is unknown")
        })
    }
}

fn expect(name: &str, value: &[u8], expected: &str) -> Result<(), Failure> {
    if value.eq_ignore_ascii_case(expected.as_bytes()) {
        return Ok(());
    }
    let value = quoted(value);
    Err(Failure::new(format!("the DIGEST-MD5 token has {name}={value}; expected \"{expected}\"")))
}

/// The connecting side.
#[derive(Debug)]
pub struct DigestClient {
    service: Service,
    user: String,
    verifier: Verifier,
    nonce: String,
    /// The `rspauth` to expect, once the challenge has been answered.
    server_proof: Option<SecretString>,
}

impl DigestClient {
    /// Starts an exchange. `random` becomes the client's nonce, and must never repeat.
    #[must_use]
    pub fn new(service: Service, login: &Login, random: [u8; 16]) -> Self {
        let (user, verifier) = (login.user().to_owned(), login.verifier(service));
        Self { service, user, verifier, nonce: hex::encode(random), server_proof: None }
    }

    /// Returns the response to a challenge.
    ///
    /// # Errors
    ///
    /// Fails if the challenge is malformed or is for another service.
    pub fn respond(&mut self, challenge: &[u8]) -> Result<Vec<u8>, Failure> {
        let directives = Directives::parse(challenge)?;
        expect("realm", directives.required("realm")?, self.service.realm)?;
        expect("algorithm", directives.required("algorithm")?, "md5-sess")?;
        let transcript = Transcript {
            nonce: directives.required("nonce")?,
            client_nonce: self.nonce.as_bytes(),
            uri: self.service.uri.as_bytes(),
            authorization_id: None,
        };
        self.server_proof = Some(self.verifier.server_proof(&transcript).into());
        let mut token = b"charset=utf-8,".to_vec();
        push_quoted(&mut token, "username", self.user.as_bytes());
        push_quoted(&mut token, "realm", self.service.realm.as_bytes());
        push_quoted(&mut token, "nonce", transcript.nonce);
        push_quoted(&mut token, "cnonce", transcript.client_nonce);
        push_quoted(&mut token, "digest-uri", transcript.uri);
        let proof = self.verifier.client_proof(&transcript);
        token.extend_from_slice(format!("nc=00000001,response={proof},qop=auth").as_bytes());
        Ok(token)
    }

    /// Checks the last token, with which the accepting side proves that it knows the password.
    ///
    /// # Errors
    ///
    /// Fails if the proof is wrong, or if no challenge has been answered.
    pub fn verify(&self, token: &[u8]) -> Result<(), Failure> {
        let directives = Directives::parse(token)?;
        let proof = directives.required("rspauth")?;
        match &self.server_proof {
            Some(expected) if expected.expose_secret().as_bytes().ct_eq(proof).into() => Ok(()),
            _ => Err(Failure::new("the server did not prove that it knows the password")),
        }
    }
}
