//! Signed tokens (`--auth-token jwt,…`). Every member with the key can verify them. A token
//! has an expiry time, and contains the auth revision at which it was signed. After any change of
//! users or roles, the token no longer gives access to keys, as in etcd.

mod keys;
mod signature;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use mainstay_ids::StoreId;
use mainstay_mvcc::DEFAULT_STORE;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::Error;
use keys::Keys;
pub use signature::SIGN_METHODS;

/// Why keys cannot be used. The text is one line and contains no part of the keys.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum JwtError {
    #[error("unknown sign-method {0:?}")]
    Method(String),
    #[error("this sign-method needs priv-key, the secret that signs and verifies tokens")]
    NoSecret,
    #[error("jwt needs priv-key to sign tokens, or pub-key if it only verifies them")]
    NoKey,
    #[error("{0} is not a valid key for {1}")]
    Key(&'static str, String),
    #[error("pub-key and priv-key are not a pair")]
    Mismatch,
}

/// Signs and verifies tokens in the compact form of RFC 7515.
pub struct Jwt {
    method: &'static str,
    keys: Keys,
    ttl: Duration,
}

/// The store in which a token is valid. After a restore, an id alone could be that of another store.
#[derive(Clone, Default)]
pub struct Audience {
    pub id: StoreId,
    /// `None` for the default store.
    pub name: Option<String>,
}

/// The header of a token, with its algorithm.
#[derive(Deserialize)]
struct Header {
    alg: String,
}

#[derive(Serialize)]
struct NewClaims<'a> {
    username: &'a str,
    revision: u64,
    exp: u64,
    /// Missing for the default store.
    #[serde(skip_serializing_if = "Option::is_none")]
    store: Option<StoreId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    store_name: Option<&'a str>,
}

/// The claims of a received token. The numbers are `f64`, because a token can come from another library
/// that writes numbers with a fraction.
#[derive(Deserialize)]
struct Claims {
    username: String,
    revision: f64,
    exp: Option<f64>,
    nbf: Option<f64>,
    store: Option<StoreId>,
    store_name: Option<String>,
}

impl Jwt {
    /// `public_file` and `private_file` are the contents of PEM files. For HS methods
    /// `private_file` can contain any bytes.
    pub fn new(
        method: &str,
        public_file: Option<&[u8]>,
        private_file: Option<&[u8]>,
        ttl: Duration,
    ) -> Result<Jwt, JwtError> {
        let known = SIGN_METHODS.iter().find(|(name, _)| *name == method);
        let (name, method) = known.ok_or_else(|| JwtError::Method(method.to_owned()))?;
        Ok(Jwt {
            method: name,
            keys: keys::read(name, method, public_file, private_file)?,
            ttl,
        })
    }

    /// Slow with RSA: do not call it on the client thread.
    pub fn sign(&self, name: &str, revision: u64) -> Result<Zeroizing<String>, Error> {
        self.sign_for(&Audience::default(), name, revision)
    }

    /// Like [`Jwt::sign`]. The token is valid only in the store with this id.
    pub fn sign_for(
        &self,
        store: &Audience,
        name: &str,
        revision: u64,
    ) -> Result<Zeroizing<String>, Error> {
        let key = self.keys.signing_key.as_ref().ok_or(Error::VerifyOnly)?;
        let expires_at = SystemTime::now().checked_add(self.ttl);
        let expires_at = expires_at.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        let claims = NewClaims {
            username: name,
            revision,
            exp: expires_at.map_or(0, |at| at.as_secs()),
            store: (store.id != DEFAULT_STORE).then_some(store.id),
            store_name: store.name.as_deref(),
        };
        let log_failure = |reason: &dyn std::fmt::Display| {
            tracing::error!(%reason, "a token could not be signed");
            Error::Internal
        };
        let mut token = self.message(&claims).map_err(|error| log_failure(&error))?;
        let signature = key.sign(token.as_bytes());
        let signature = signature.map_err(|error| log_failure(&error))?;
        token.push('.');
        URL_SAFE_NO_PAD.encode_string(signature, &mut token);
        Ok(token)
    }

    /// The signed part: header and claims.
    fn message(&self, claims: &impl Serialize) -> serde_json::Result<Zeroizing<String>> {
        let header = format!(r#"{{"alg":"{}","typ":"JWT"}}"#, self.method);
        let mut message = Zeroizing::new(URL_SAFE_NO_PAD.encode(header));
        message.push('.');
        URL_SAFE_NO_PAD.encode_string(serde_json::to_vec(claims)?, &mut message);
        Ok(message)
    }

    /// Returns the user and the revision of a valid token. Returns no reason for an invalid token,
    /// because the error text of a library can contain parts of the token.
    pub fn verify(&self, token: &str) -> Option<(String, u64)> {
        self.verify_for(&Audience::default(), token)
    }

    pub fn verify_for(&self, store: &Audience, token: &str) -> Option<(String, u64)> {
        let (message, signature) = token.rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        // The token must not choose the algorithm. Otherwise an attacker could choose HS256 and use the public key as the secret.
        let header: Header = decode(header)?;
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        if header.alg != self.method
            || !self
                .keys
                .verifying_key
                .verifies(message.as_bytes(), &signature)
        {
            return None;
        }
        let claims = decode::<Claims>(claims)
            .filter(|claims| claims.store.unwrap_or(DEFAULT_STORE) == store.id)
            .filter(|claims| claims.store_name == store.name)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
        let now = now.as_secs_f64();
        if claims.exp.is_some_and(|end| now >= end) || claims.nbf.is_some_and(|start| now < start) {
            return None;
        }
        // A valid revision is in the range of `u64`. A number outside this range becomes 0 or `u64::MAX`.
        Some((claims.username, claims.revision as u64))
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    let json = URL_SAFE_NO_PAD.decode(part).ok()?;
    // serde would also read a struct from a list of its values.
    if !json.trim_ascii_start().starts_with(b"{") {
        return None;
    }
    serde_json::from_slice(&json).ok()
}

#[cfg(test)]
mod tests {
    use rcgen::{
        KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ECDSA_P521_SHA512,
        PKCS_ED25519,
    };

    use super::*;

    const TTL: Duration = Duration::from_secs(300);
    const RSA: &[u8] = include_bytes!("../testdata/rsa.pem");
    const RSA_PUBLIC: &[u8] = include_bytes!("../testdata/rsa.pub.pem");

    /// A key pair for a method.
    fn pair(method: &str) -> (Option<Vec<u8>>, Vec<u8>) {
        let algorithm = match method {
            "ES256" => &PKCS_ECDSA_P256_SHA256,
            "ES384" => &PKCS_ECDSA_P384_SHA384,
            "ES512" => &PKCS_ECDSA_P521_SHA512,
            "EdDSA" => &PKCS_ED25519,
            other if other.starts_with("HS") => return (None, b"a secret of any length".to_vec()),
            _ => return (Some(RSA_PUBLIC.to_vec()), RSA.to_vec()),
        };
        let key_pair = KeyPair::generate_for(algorithm).unwrap();
        let public = key_pair.public_key_pem().into_bytes();
        (Some(public), key_pair.serialize_pem().into_bytes())
    }

    #[test]
    fn every_method_verifies_its_own_signatures() {
        for (method, _) in SIGN_METHODS {
            let (public, private) = pair(method);
            let jwt = Jwt::new(method, public.as_deref(), Some(&private), TTL)
                .unwrap_or_else(|error| panic!("{method}: {error}"));
            let token = jwt.sign("alice", 9).unwrap();
            assert_eq!(jwt.verify(&token), Some(("alice".into(), 9)), "{method}");
            let private_only = Jwt::new(method, None, Some(&private), TTL).unwrap();
            assert!(private_only.verify(&token).is_some(), "{method}");
            if let Some(public) = public {
                let verifier = Jwt::new(method, Some(&public), None, TTL).unwrap();
                assert!(verifier.verify(&token).is_some(), "{method}");
                let error = verifier.sign("alice", 9).err();
                assert_eq!(error, Some(Error::VerifyOnly), "{method}");
            }
            let (head, tail) = token.rsplit_once('.').unwrap();
            let mut forged: Vec<char> = tail.chars().collect();
            forged[3] = if forged[3] == 'A' { 'B' } else { 'A' };
            let forged: String = forged.into_iter().collect();
            assert_eq!(jwt.verify(&format!("{head}.{forged}")), None, "{method}");
        }
    }

    #[test]
    fn tokens_of_other_methods_and_expired_tokens_are_refused() {
        let (_, secret) = pair("HS256");
        let jwt = |method, ttl| Jwt::new(method, None, Some(&secret), ttl).unwrap();
        let token = jwt("HS512", TTL).sign("alice", 1).unwrap();
        assert_eq!(jwt("HS256", TTL).verify(&token), None);
        // A public key used as a secret gives no access.
        let (public, private) = pair("RS256");
        let rsa = Jwt::new("RS256", public.as_deref(), Some(&private), TTL).unwrap();
        let attacker = Jwt::new("HS256", None, public.as_deref(), TTL).unwrap();
        assert_eq!(rsa.verify(&attacker.sign("root", 9).unwrap()), None);
        assert_eq!(rsa.verify("eyJhbGciOiJub25lIn0.e30."), None);
        assert_eq!(rsa.verify(""), None);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let claims = NewClaims {
            username: "alice",
            revision: 1,
            exp: now.as_secs() - 1,
            store: None,
            store_name: None,
        };
        let hs256 = jwt("HS256", TTL);
        assert_eq!(hs256.verify(&signed(&hs256, &claims)), None);
        let claims = NewClaims {
            exp: now.as_secs() + 9,
            ..claims
        };
        assert!(hs256.verify(&signed(&hs256, &claims)).is_some());
    }

    /// Signs claims without `Jwt::sign`.
    fn signed(jwt: &Jwt, claims: &impl Serialize) -> String {
        let message = jwt.message(claims).unwrap();
        let key = jwt.keys.signing_key.as_ref().unwrap();
        let signature = URL_SAFE_NO_PAD.encode(key.sign(message.as_bytes()).unwrap());
        format!("{}.{signature}", *message)
    }

    #[test]
    fn all_key_formats_of_openssl_are_read() {
        for (method, public, private) in [
            ("ES512", "p521.pub.pem", "p521.sec1.pem"),
            ("ES256", "p256.crt.pem", "p256.sec1.pem"),
            ("RS256", "rsa.pkcs1.pub.pem", "rsa.pkcs1.pem"),
        ] {
            let read = |name| std::fs::read(format!("testdata/{name}")).unwrap();
            let jwt = Jwt::new(method, Some(&read(public)), Some(&read(private)), TTL)
                .unwrap_or_else(|error| panic!("{method}: {error}"));
            let token = jwt.sign("alice", 9).unwrap();
            assert_eq!(jwt.verify(&token), Some(("alice".into(), 9)), "{method}");
        }
    }

    #[test]
    fn errors_about_keys_do_not_contain_the_keys() {
        let error_of = |method, public, private| Jwt::new(method, public, private, TTL).err();
        let unknown = error_of("none", None, None);
        assert_eq!(unknown, Some(JwtError::Method("none".into())));
        assert_eq!(error_of("HS256", Some(RSA), None), Some(JwtError::NoSecret));
        assert_eq!(error_of("RS256", None, None), Some(JwtError::NoKey));
        let invalid = error_of("ES256", None, Some(RSA));
        assert_eq!(invalid, Some(JwtError::Key("priv-key", "ES256".into())));
        let (public, _) = pair("ES256");
        let (_, private) = pair("ES256");
        let mismatch = error_of("ES256", public.as_deref(), Some(&private));
        assert_eq!(mismatch, Some(JwtError::Mismatch));
    }
}
