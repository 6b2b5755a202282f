//! Reads the key files for signed tokens.

use mainstay_transport::public_key_of;
use zeroize::Zeroizing;

use super::JwtError;
use super::signature::{Method, SigningKey, VerifyingKey};

/// The keys that sign and verify tokens.
pub struct Keys {
    /// `None` if there is only a public key.
    pub signing_key: Option<SigningKey>,
    pub verifying_key: VerifyingKey,
}

pub fn read(
    method_name: &str,
    method: &Method,
    public_file: Option<&[u8]>,
    private_file: Option<&[u8]>,
) -> Result<Keys, JwtError> {
    if let Method::Hmac(_) = method {
        let secret = private_file.filter(|secret| !secret.is_empty());
        let secret = secret.ok_or(JwtError::NoSecret)?;
        return pair(method, method.signing_key(secret)).ok_or(JwtError::NoSecret);
    }
    let invalid_key = |option| move || JwtError::Key(option, method_name.to_owned());
    let public = public_file
        .map(|pem| first_key(pem, |der| public_key(method, der)).ok_or_else(invalid_key("pub-key")))
        .transpose()?;
    let Some(private_file) = private_file else {
        let verifying_key = public.ok_or(JwtError::NoKey)?;
        return Ok(Keys {
            signing_key: None,
            verifying_key,
        });
    };
    let signing_key = first_key(private_file, |der| method.signing_key(der));
    let keys = pair(method, signing_key).ok_or_else(invalid_key("priv-key"))?;
    match public {
        Some(public) if !is_key_pair(&keys, &public) => Err(JwtError::Mismatch),
        _ => Ok(keys),
    }
}

fn pair(method: &Method, signing_key: Option<SigningKey>) -> Option<Keys> {
    let signing_key = signing_key?;
    let verifying_key = method.verifying_key_of(&signing_key)?;
    Some(Keys {
        signing_key: Some(signing_key),
        verifying_key,
    })
}

/// A key can have several encodings, so this verifies a signature instead of comparing bytes.
fn is_key_pair(keys: &Keys, public: &VerifyingKey) -> bool {
    let message = b"the public key verifies this";
    let signature = keys
        .signing_key
        .as_ref()
        .and_then(|key| key.sign(message).ok());
    signature.is_some_and(|signature| public.verifies(message, &signature))
}

/// Reads a public key. `der` may also be a certificate, as in the Go library that etcd uses.
fn public_key(method: &Method, der: &[u8]) -> Option<VerifyingKey> {
    let from_certificate = || method.verifying_key(&public_key_of(der)?);
    method.verifying_key(der).or_else(from_certificate)
}

/// The first key in a PEM file. Tries every section and ignores its label: openssl writes a section
/// `EC PARAMETERS` before the key, and tools use different labels for keys.
fn first_key<K>(pem: &[u8], read: impl Fn(&[u8]) -> Option<K>) -> Option<K> {
    let sections = pem::parse_many(pem).ok()?;
    sections
        .into_iter()
        .map(|section| Zeroizing::new(section.into_contents()))
        .find_map(|der| read(&der))
}
