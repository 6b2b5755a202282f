//! The algorithms for tokens (RFC 7518, section 3.1), from the cryptography library that TLS uses.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, ParsedPublicKey,
    RsaEncoding, RsaKeyPair, VerificationAlgorithm,
};
use aws_lc_rs::{error::Unspecified, hmac};

/// The algorithm for a value of `sign-method`.
pub enum Method {
    Hmac(hmac::Algorithm),
    Rsa(&'static dyn RsaEncoding, &'static dyn VerificationAlgorithm),
    Ecdsa(
        &'static EcdsaSigningAlgorithm,
        &'static dyn VerificationAlgorithm,
    ),
    Ed25519,
}

/// The values of `sign-method`, as in etcd.
pub const SIGN_METHODS: &[(&str, Method)] = &[
    (
        "RS256",
        Method::Rsa(
            &signature::RSA_PKCS1_SHA256,
            &signature::RSA_PKCS1_2048_8192_SHA256,
        ),
    ),
    (
        "RS384",
        Method::Rsa(
            &signature::RSA_PKCS1_SHA384,
            &signature::RSA_PKCS1_2048_8192_SHA384,
        ),
    ),
    (
        "RS512",
        Method::Rsa(
            &signature::RSA_PKCS1_SHA512,
            &signature::RSA_PKCS1_2048_8192_SHA512,
        ),
    ),
    (
        "PS256",
        Method::Rsa(
            &signature::RSA_PSS_SHA256,
            &signature::RSA_PSS_2048_8192_SHA256,
        ),
    ),
    (
        "PS384",
        Method::Rsa(
            &signature::RSA_PSS_SHA384,
            &signature::RSA_PSS_2048_8192_SHA384,
        ),
    ),
    (
        "PS512",
        Method::Rsa(
            &signature::RSA_PSS_SHA512,
            &signature::RSA_PSS_2048_8192_SHA512,
        ),
    ),
    (
        "ES256",
        Method::Ecdsa(
            &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            &signature::ECDSA_P256_SHA256_FIXED,
        ),
    ),
    (
        "ES384",
        Method::Ecdsa(
            &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
            &signature::ECDSA_P384_SHA384_FIXED,
        ),
    ),
    (
        "ES512",
        Method::Ecdsa(
            &signature::ECDSA_P521_SHA512_FIXED_SIGNING,
            &signature::ECDSA_P521_SHA512_FIXED,
        ),
    ),
    ("HS256", Method::Hmac(hmac::HMAC_SHA256)),
    ("HS384", Method::Hmac(hmac::HMAC_SHA384)),
    ("HS512", Method::Hmac(hmac::HMAC_SHA512)),
    ("EdDSA", Method::Ed25519),
];

/// A key that signs.
pub enum SigningKey {
    Hmac(hmac::Key),
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// A key that verifies signatures of a [`SigningKey`].
pub enum VerifyingKey {
    Hmac(hmac::Key),
    Public(ParsedPublicKey),
}

impl Method {
    /// Reads a private key in DER. The format is detected as in Go: PKCS#8, PKCS#1 for RSA, SEC 1
    /// for elliptic curves. For HMAC any bytes are valid.
    pub fn signing_key(&self, der: &[u8]) -> Option<SigningKey> {
        Some(match self {
            Method::Hmac(algorithm) => SigningKey::Hmac(hmac::Key::new(*algorithm, der)),
            Method::Rsa(encoding, _) => {
                let pair = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der));
                SigningKey::Rsa(pair.ok()?, *encoding)
            }
            Method::Ecdsa(algorithm, _) => {
                SigningKey::Ecdsa(EcdsaKeyPair::from_private_key_der(algorithm, der).ok()?)
            }
            Method::Ed25519 => {
                SigningKey::Ed25519(Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok()?)
            }
        })
    }

    /// Reads a public key: X.509 `SubjectPublicKeyInfo`, or the algorithm's own format, such as PKCS#1 for RSA.
    pub fn verifying_key(&self, der: &[u8]) -> Option<VerifyingKey> {
        let algorithm: &'static dyn VerificationAlgorithm = match self {
            Method::Hmac(algorithm) => {
                return Some(VerifyingKey::Hmac(hmac::Key::new(*algorithm, der)));
            }
            Method::Rsa(_, algorithm) | Method::Ecdsa(_, algorithm) => *algorithm,
            Method::Ed25519 => &signature::ED25519,
        };
        let key = ParsedPublicKey::new(algorithm, der).ok()?;
        Some(VerifyingKey::Public(key))
    }

    /// The public key of a private key.
    pub fn verifying_key_of(&self, key: &SigningKey) -> Option<VerifyingKey> {
        match key {
            SigningKey::Hmac(key) => Some(VerifyingKey::Hmac(key.clone())),
            SigningKey::Rsa(pair, _) => self.verifying_key(pair.public_key().as_ref()),
            SigningKey::Ecdsa(pair) => self.verifying_key(pair.public_key().as_ref()),
            SigningKey::Ed25519(pair) => self.verifying_key(pair.public_key().as_ref()),
        }
    }
}

impl SigningKey {
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Unspecified> {
        let random = SystemRandom::new();
        Ok(match self {
            SigningKey::Hmac(key) => hmac::sign(key, message).as_ref().to_vec(),
            SigningKey::Rsa(pair, encoding) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(*encoding, &random, message, &mut signature)?;
                signature
            }
            SigningKey::Ecdsa(pair) => pair.sign(&random, message)?.as_ref().to_vec(),
            SigningKey::Ed25519(pair) => pair.try_sign(message)?.as_ref().to_vec(),
        })
    }
}

impl VerifyingKey {
    pub fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            VerifyingKey::Hmac(key) => hmac::verify(key, message, signature).is_ok(),
            VerifyingKey::Public(key) => key.verify_sig(message, signature).is_ok(),
        }
    }
}
