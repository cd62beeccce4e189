//! Tests of the acceptor with forged tickets. The interoperability tests use a real KDC.

use std::sync::Mutex;
use std::time::Duration;

use der::{Encode as _, Tag};
use proptest::prelude::*;
use proptest::sample::Index;

use super::acceptor::{ANONYMOUS, Acceptor, INVALID, Progress, TRANSIT_CHECKED};
use super::asn1::{
    encode, encode_fields, encode_flags, encode_message, encode_name, encode_text, encode_time,
    encode_typed,
};
use super::key::{EncryptionType, Key, Usage};
use super::keytab::Keytab;
use super::messages::{
    AUTHENTICATOR, GSS_CHECKSUM, REQUEST, REQUEST_ID, TICKET, TICKET_CONTENTS, frame,
};
use super::wrap::{Sender, unwrap, wrap};
use crate::failure::Failure;

const NOW: u64 = 1_800_000_000;
const SESSION_KEY: [u8; 32] = [10; 32];
const SUBKEY: [u8; 16] = [11; 16];

/// The contents of an AP-REQ. A service key consists of one repeated byte.
#[derive(Clone)]
struct Forgery {
    service: &'static str,
    ticket_type: u32,
    key_version: u32,
    key_byte: u8,
    flags: u32,
    transited: &'static [u8],
    start: u64,
    end: u64,
    session_type: u32,
    authenticator_key: [u8; 32],
    authenticator_client: &'static str,
    checksum_type: u32,
    gss_flags: u8,
    time: u64,
    subkey: &'static [u8],
}

const VALID: Forgery = Forgery {
    service: "zookeeper/a",
    ticket_type: 18,
    key_version: 300,
    key_byte: 3,
    flags: 0,
    transited: b"",
    start: NOW - 1000,
    end: NOW + 1000,
    session_type: 18,
    authenticator_key: SESSION_KEY,
    authenticator_client: "zoë",
    checksum_type: GSS_CHECKSUM,
    gss_flags: 0,
    time: NOW,
    subkey: &SUBKEY,
};

fn number(number: u32) -> Vec<u8> {
    number.to_der().unwrap()
}

fn text(text: &str) -> Vec<u8> {
    encode_text(text).unwrap()
}

fn time(seconds: u64) -> Vec<u8> {
    encode_time(Duration::from_secs(seconds)).unwrap()
}

fn flags(flags: u32) -> Vec<u8> {
    encode_flags(flags).unwrap()
}

fn typed(kind: u32, bytes: &[u8]) -> Vec<u8> {
    encode_typed(kind, bytes).unwrap()
}

fn name(name: &str) -> Vec<u8> {
    encode_name(name).unwrap()
}

impl Forgery {
    fn ticket(&self) -> Vec<u8> {
        let fields = [
            (0, flags(self.flags)),
            (1, typed(self.session_type, &SESSION_KEY)),
            (2, text("R")),
            (3, name("zoë")),
            (4, typed(1, self.transited)),
            (5, time(NOW - 2000)),
            (6, time(self.start)),
            (7, time(self.end)),
        ];
        encode_message(TICKET_CONTENTS, &fields).unwrap()
    }

    fn authenticator(&self) -> Vec<u8> {
        let mut checksum = [0; 24];
        (checksum[0], checksum[20]) = (16, self.gss_flags);
        let fields = [
            (0, number(5)),
            (1, text("R")),
            (2, name(self.authenticator_client)),
            (3, typed(self.checksum_type, &checksum)),
            (4, number(0)),
            (5, time(self.time)),
            (6, typed(17, self.subkey)),
            (7, number(u32::MAX)),
        ];
        encode_message(AUTHENTICATOR, &fields).unwrap()
    }

    fn token(&self) -> Vec<u8> {
        self.token_of(&self.ticket(), &self.authenticator())
    }

    fn token_of(&self, ticket: &[u8], authenticator: &[u8]) -> Vec<u8> {
        let encrypt = |kind, key: &[u8], usage, plaintext| {
            let ciphertext = Key::new(EncryptionType(18), key).encrypt(usage, plaintext).unwrap();
            let ciphertext = encode(Tag::OctetString, &ciphertext).unwrap();
            encode_fields(&[(0, number(kind)), (1, number(self.key_version)), (2, ciphertext)])
        };
        let ticket = encrypt(self.ticket_type, &[self.key_byte; 32], Usage::Ticket, ticket);
        let ticket =
            [(0, number(5)), (1, text("R")), (2, name(self.service)), (3, ticket.unwrap())];
        let fields = [
            (0, number(5)),
            (1, number(REQUEST)),
            (2, flags(0)),
            (3, encode_message(TICKET, &ticket).unwrap()),
            (4, encrypt(18, &self.authenticator_key, Usage::Authenticator, authenticator).unwrap()),
        ];
        frame(REQUEST_ID, &encode_message(REQUEST, &fields).unwrap()).unwrap()
    }
}

/// Returns a keytab with a removed entry, two key versions, and two other services.
fn keytab() -> Vec<u8> {
    let counted = |bytes: &[u8]| [&[0, bytes.len() as u8], bytes].concat();
    let mut file = vec![5, 2, 0xff, 0xff, 0xff, 0xfe, 0, 0];
    for (service, version, kind, key_byte) in [
        ("zookeeper", 299_u32, 18, 2),
        ("zookeeper", 300, 20, 9),
        ("zookeeper", 300, 18, 3),
        ("HTTP", 300, 18, 4),
        ("old", 1, 23, 5),
    ] {
        let mut entry = vec![0, 2];
        entry.extend([&b"R"[..], service.as_bytes(), b"a"].into_iter().flat_map(counted));
        entry.extend([0, 0, 0, 1, 0, 0, 0, 0, version as u8, 0, kind]);
        entry.extend(counted(&[key_byte; 32]));
        entry.extend(version.to_be_bytes());
        file.extend((entry.len() as u32).to_be_bytes());
        file.extend(entry);
    }
    file
}

fn acceptor(principal: &str) -> Result<Acceptor, String> {
    let mut acceptor = Acceptor::new(Duration::from_secs(300));
    acceptor.add(&Keytab::parse(&keytab()).unwrap(), principal).map_err(|it| it.to_string())?;
    Ok(acceptor)
}

fn accept(token: &[u8]) -> Result<Progress, Failure> {
    acceptor("zookeeper/a@R").unwrap().accept(token, Duration::from_secs(NOW), &Mutex::default())
}

fn subkey() -> Key {
    Key::new(EncryptionType(17), &SUBKEY)
}

/// Sends the token that `answer` makes from the server's offer.
fn finish(progress: Progress, answer: impl FnOnce(Vec<u8>) -> Vec<u8>) -> Result<String, Failure> {
    let Progress::Continue(context, offer) = progress else { panic!("{progress:?}") };
    assert_eq!(unwrap(&subkey(), Sender::Server, &offer).unwrap(), [1, 0, 0, 0]);
    match context.step(&answer(offer))? {
        Progress::Done(client) => Ok(client),
        progress => panic!("{progress:?}"),
    }
}

fn choice(payload: &[u8]) -> Vec<u8> {
    wrap(&subkey(), Sender::Client, u32::MAX.into(), payload).unwrap()
}

#[test]
fn valid_ticket_gives_its_principal_and_not_the_authorization_id_cve_2026_100252() {
    for forgery in [
        VALID,
        Forgery { key_version: 299, key_byte: 2, ..VALID },
        Forgery { key_version: 7, ..VALID },
        Forgery { start: NOW + 300, time: NOW + 300, ..VALID },
        Forgery { end: NOW - 300, time: NOW - 300, ..VALID },
        Forgery { transited: b"Q", flags: TRANSIT_CHECKED, ..VALID },
    ] {
        let progress = accept(&forgery.token()).unwrap();
        assert_eq!(finish(progress, |_| choice(b"\x01\0\0\0super")).unwrap(), "zoë@R");
    }
}

#[test]
fn token_of_mit_kerberos_is_accepted_only_at_its_time() {
    // MIT Kerberos 1.20 made both files at this time, in a realm that no longer exists.
    let made = Duration::from_secs(1_798_325_316);
    let keytab = Keytab::parse(include_bytes!("../../testdata/mit.keytab")).unwrap();
    let token = include_bytes!("../../testdata/mit.token");
    let mut acceptor = Acceptor::new(Duration::from_secs(300));
    acceptor.add(&keytab, "zookeeper/127.0.0.1").unwrap();
    acceptor.accept(token, made, &Mutex::default()).unwrap();
    acceptor.accept(token, made + Duration::from_secs(600), &Mutex::default()).unwrap_err();
}

#[test]
fn invalid_ticket_is_refused_with_its_reason() {
    for (forgery, reason) in [
        (Forgery { service: "HTTP/a", key_byte: 4, ..VALID }, "is for \"HTTP/a@R\""),
        (Forgery { key_byte: 4, ..VALID }, "no key in the keytab decrypts"),
        (Forgery { key_version: 301, key_byte: 6, ..VALID }, "key version 301"),
        (Forgery { ticket_type: 17, ..VALID }, "type aes128-cts-hmac-sha1-96"),
        (Forgery { ticket_type: 26, ..VALID }, "ktadd -k KEYTAB -e aes256"),
        (Forgery { session_type: 26, ..VALID }, "set_string zookeeper/a@R session_enctypes"),
        (Forgery { session_type: 17, ..VALID }, "does not belong"),
        (Forgery { flags: INVALID, ..VALID }, "not validated"),
        (Forgery { flags: ANONYMOUS, ..VALID }, "anonymous"),
        (Forgery { transited: b"Q", ..VALID }, "has not checked the realms"),
        (Forgery { start: NOW + 301, ..VALID }, "valid in 301 s"),
        (Forgery { end: NOW - 301, ..VALID }, "expired 301 s ago"),
        (Forgery { time: NOW + 301, ..VALID }, "by 301 s"),
        (Forgery { time: NOW - 301, ..VALID }, "by 301 s"),
        (Forgery { authenticator_key: [0; 32], ..VALID }, "does not belong"),
        (Forgery { authenticator_client: "super", ..VALID }, "names \"super@R\""),
        (Forgery { checksum_type: 16, ..VALID }, "no GSS checksum"),
        (Forgery { subkey: b"", ..VALID }, "subkey is malformed"),
    ] {
        let failure = accept(&forgery.token()).expect_err(reason).to_string();
        assert!(failure.contains(reason), "{reason}: {failure}");
    }
}

#[test]
fn replay_is_refused_even_with_a_changed_envelope() {
    let (acceptor, replays) = (acceptor("*").unwrap(), Mutex::default());
    let accept = |token: &[u8]| acceptor.accept(token, Duration::from_secs(NOW), &replays);
    let token = VALID.token();
    accept(&token).unwrap();
    assert!(accept(&token).unwrap_err().to_string().contains("is a replay"));
    assert!(accept(&[&token[..], b"x"].concat()).unwrap_err().to_string().contains("is a replay"));
    accept(&VALID.token()).unwrap();
}

#[test]
fn mutual_authentication_adds_a_reply_and_an_empty_token() {
    let context = || match accept(&Forgery { gss_flags: 2, ..VALID }.token()).unwrap() {
        Progress::Continue(context, _) => context,
        progress => panic!("{progress:?}"),
    };
    assert!(context().step(&choice(&[1, 0, 0, 0])).is_err());
    finish(context().step(b"").unwrap(), |_| choice(&[1, 0, 0, 0])).unwrap();
}

#[test]
fn last_token_must_come_from_the_client_and_choose_no_security_layer() {
    let progress = || accept(&VALID.token()).unwrap();
    assert!(finish(progress(), |offer| offer).is_err());
    let other_key = Key::new(EncryptionType(18), &SESSION_KEY);
    let foreign = wrap(&other_key, Sender::Client, 0, &[1, 0, 0, 0]).unwrap();
    for token in [Vec::new(), foreign, choice(&[4, 0, 1, 0]), choice(&[1])] {
        assert!(finish(progress(), |_| token).is_err());
    }
    let mut rotated = choice(&[1, 0, 0, 0]);
    rotated[7] = 28;
    rotated[16..].rotate_right(12);
    finish(progress(), |_| rotated).unwrap();
}

#[test]
fn wrap_token_is_refused_if_a_byte_changes_or_is_missing() {
    let token = choice(&[1, 0, 0, 0]);
    for index in 0..token.len() {
        let mut changed = token.clone();
        changed[index] ^= 1;
        // A rotation by 256 moves nothing in a body of 16 bytes.
        assert_eq!(unwrap(&subkey(), Sender::Client, &changed).is_some(), index == 6);
        assert_eq!(unwrap(&subkey(), Sender::Client, &token[..index]), None);
    }
}

#[test]
fn ciphertext_of_any_short_length_is_refused() {
    for length in 0..80 {
        assert_eq!(subkey().decrypt(Usage::Ticket, &vec![7; length]), None);
    }
}

#[test]
fn keytab_must_have_a_supported_key_for_the_principal() {
    assert_eq!(Vec::from_iter(acceptor("zookeeper/a").unwrap().principals()), ["zookeeper/a@R"]);
    assert!(acceptor("zookeeper/a@Q").unwrap_err().contains(r#"it has "HTTP/a@R", "old/a@R""#));
    assert!(acceptor("old/a@R").unwrap_err().contains("arcfour-hmac; in kadmin, run `ktadd"));
    assert!(Keytab::parse(b"text").is_err());
    assert!(Keytab::parse(&keytab()[..40]).unwrap_err().to_string().contains("byte 8"));
}

/// Changes a byte, and cuts off the end if `cut` is given.
fn mutated(mut bytes: Vec<u8>, (at, mask, cut): (Index, u8, Option<Index>)) -> Vec<u8> {
    *at.get_mut(&mut bytes) ^= mask;
    bytes.truncate(cut.map_or(bytes.len(), |cut| cut.index(bytes.len())));
    bytes
}

fn mutation() -> impl Strategy<Value = (Index, u8, Option<Index>)> {
    (any::<Index>(), 1..=u8::MAX, prop::option::weighted(0.1, any::<Index>()))
}

proptest! {
    #[test]
    fn mutated_token_never_gives_another_principal(part in 0..3, mutation in mutation()) {
        let token = match part {
            0 => mutated(VALID.token(), mutation),
            1 => VALID.token_of(&mutated(VALID.ticket(), mutation), &VALID.authenticator()),
            _ => VALID.token_of(&VALID.ticket(), &mutated(VALID.authenticator(), mutation)),
        };
        if let Ok(Progress::Continue(context, _)) = accept(&token)
            && let Ok(Progress::Done(client)) = context.step(&choice(&[1, 0, 0, 0]))
        {
            prop_assert_eq!(client, "zoë@R");
        }
    }

    #[test]
    fn mutated_keytab_gives_no_extra_entry(mutation in mutation()) {
        if let Ok(keytab) = Keytab::parse(&mutated(keytab(), mutation)) {
            prop_assert!(keytab.0.len() <= 5);
        }
    }
}
