//! Feeds each input to the parsers of everything that a client sends. Errors are expected; a panic is a finding.

use std::sync::LazyLock;

use auth::sasl::oauth::{ExpectedClaims, KeySet, Token};
use auth::sasl::scram::{Challenge, ClientFirst, Hash, Verifier};
use wire::frame::RequestHead;
use wire::record::{Batch, scan};
use wire::visit::{Fetch, Produce};
use wire::{ApiKey, Message, Reader};

static VERIFIER: LazyLock<Verifier> = LazyLock::new(|| Verifier::decoy(Hash::Sha256, "s", "u"));
static CHALLENGE: LazyLock<Challenge> = LazyLock::new(|| {
    ClientFirst::parse(b"n,,n=u,r=c").expect("it is valid").challenge(VERIFIER.clone(), "s")
});
static KEYS: LazyLock<KeySet> = LazyLock::new(|| {
    KeySet::parse(r#"{"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}]}"#).expect("it is valid")
});

/// Tries one input.
pub fn run(input: &[u8]) {
    sasl(input);
    request(input);
}

fn sasl(message: &[u8]) {
    drop(auth::sasl::parse_plain(message));
    drop(ClientFirst::parse(message).map(|first| first.challenge(VERIFIER.clone(), "s")));
    assert!(CHALLENGE.verify(message).is_err());
    if let Ok(token) = Token::parse(message) {
        let expected = ExpectedClaims {
            issuer: "i".into(),
            audiences: vec!["a".into()],
            requires_audience: true,
            subject_claim: "sub".into(),
            clock_skew_ms: 0,
        };
        assert!(expected.verify(&token, &KEYS, 0).is_err());
    }
}

fn request(frame: &[u8]) {
    let reader = &mut Reader::new(bytes::Bytes::copy_from_slice(frame));
    let Ok(RequestHead { key, version, .. }) = RequestHead::decode(reader) else { return };
    if !key.versions().contains(&version) {
        return;
    }
    let body = frame.len() - reader.remaining();
    if key == ApiKey::Produce
        && let Ok(request) = Produce::parse(frame, body, version)
    {
        for records in request.partitions().filter_map(|partition| partition.records) {
            drop(Batch::parse(&frame[records]).map(|batch| scan::scan(&batch, |_| {})));
        }
    }
    if key == ApiKey::Fetch
        && let Ok(request) = Fetch::parse(frame, body, version)
    {
        std::hint::black_box(request.partitions().count() + request.forgotten().count());
    }
    include!(concat!(env!("OUT_DIR"), "/decoders.rs"));
}
