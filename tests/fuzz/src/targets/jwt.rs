//! Signed tokens. The target uses the input as a token, as a user name, and as the two parts that it
//! signs: header and claims.

use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use mainstay_api::Jwt;
use serde_json::Value;

use crate::input::{join, parts};

const SECRET: &[u8] = b"a secret for the fuzzer";
static JWT: LazyLock<Jwt> =
    LazyLock::new(|| Jwt::new("HS256", None, Some(SECRET), Duration::from_secs(3600)).unwrap());

pub fn run(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let revision = input.len() as u64;
    let own = JWT.sign(&text, revision).unwrap();
    assert_eq!(JWT.verify(&own), Some((text.to_string(), revision)));
    if let [header, claims, ..] = parts(input)[..] {
        return check_signed(header, claims);
    }
    let is_accepted = JWT.verify(&text).is_some();
    if is_accepted {
        let (message, _) = text.rsplit_once('.').unwrap();
        assert_eq!(text, sign(message), "the signature is not ours");
    }
    is_accepted
}

/// An accepted token names our algorithm, is valid now, and is for the returned user.
fn check_signed(header: &[u8], claims: &[u8]) -> bool {
    let now = || UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let token = sign(&format!(
        "{}.{}",
        BASE64.encode(header),
        BASE64.encode(claims)
    ));
    let before = now();
    let Some((user, _)) = JWT.verify(&token) else {
        return false;
    };
    // Unknown fields are skipped, so they may have numbers or texts that a `Value` cannot hold.
    if let Ok(header) = serde_json::from_slice::<Value>(header) {
        assert_eq!(header["alg"], "HS256");
    }
    if let Ok(claims) = serde_json::from_slice::<Value>(claims) {
        assert_eq!(claims["username"], user);
        assert!(claims["exp"].as_f64().is_none_or(|end| before < end));
        assert!(claims["nbf"].as_f64().is_none_or(|start| start <= now()));
    }
    true
}

fn sign(message: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET);
    let signature = hmac::sign(&key, message.as_bytes());
    format!("{message}.{}", BASE64.encode(signature))
}

pub fn seeds() -> Vec<Vec<u8>> {
    let token = JWT.sign("alice", 9).unwrap();
    let decoded = token
        .split('.')
        .take(2)
        .map(|part| BASE64.decode(part).unwrap());
    let other_library = br#"{"username":"b\u00f6b","revision":2.0,"nbf":1e9,"aud":["x",null]}"#;
    vec![
        token.as_bytes().to_vec(),
        join(&decoded.collect::<Vec<_>>()),
        join(&[
            br#"{"alg":"HS256","crit":["HS256"]}"#.to_vec(),
            other_library.to_vec(),
        ]),
    ]
}
