//! The flags for logins: tokens, password hashes, client certificates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mainstay_api::{Jwt, LoginSettings, PasswordAlgorithm, SIGN_METHODS, TokenKind};

use super::error::FlagError;
use super::go;
use super::name;
use super::values::Values;

/// The costs that bcrypt supports.
const BCRYPT_COSTS: std::ops::RangeInclusive<u64> = 4..=31;
const DEFAULT_BCRYPT_COST: u64 = 10;
/// The default lifetime of a token, as in etcd. It applies to signed tokens if the option `ttl` is not set, and to simple
/// tokens if `--auth-token-ttl` is 0.
const DEFAULT_TTL: Duration = Duration::from_secs(300);

pub fn read(values: &mut Values) -> Result<LoginSettings, FlagError> {
    let attempts = values.unsigned(name::AUTH_ATTEMPTS_PER_MINUTE);
    Ok(LoginSettings {
        tokens: token_kind(values.text(name::AUTH_TOKEN))?,
        password_hash: password_hash(values)?,
        store_password_cost_max: values.at_most(name::MAX_STORE_PASSWORD_COST, 31),
        attempts_per_minute: u32::try_from(attempts).unwrap_or(u32::MAX),
        by_certificate: values.boolean(name::CLIENT_CERT_AUTH),
    })
}

/// Lifetime of a simple token after its last use.
pub fn token_ttl(values: &mut Values) -> Duration {
    match values.at_most(name::AUTH_TOKEN_TTL, u32::MAX) {
        0 => DEFAULT_TTL,
        seconds => Duration::from_secs(seconds.into()),
    }
}

fn password_hash(values: &mut Values) -> Result<PasswordAlgorithm, FlagError> {
    let mut cost = values.unsigned(name::BCRYPT_COST);
    if !BCRYPT_COSTS.contains(&cost) {
        values.warnings.push(format!(
            "--bcrypt-cost={cost} is not from {} to {}; using {DEFAULT_BCRYPT_COST}, as etcd does",
            BCRYPT_COSTS.start(),
            BCRYPT_COSTS.end()
        ));
        cost = DEFAULT_BCRYPT_COST;
    }
    match values.text(name::PASSWORD_HASH) {
        "bcrypt" => Ok(PasswordAlgorithm::Bcrypt {
            cost: u32::try_from(cost).unwrap_or(u32::MAX),
        }),
        "argon2id" => Ok(PasswordAlgorithm::Argon2id),
        other => Err(FlagError::new(format!(
            "invalid value {other:?} for flag -password-hash: must be bcrypt or argon2id"
        ))),
    }
}

fn token_kind(flag_value: &str) -> Result<TokenKind, FlagError> {
    let mut parts = flag_value.split(',');
    let kind = parts.next().unwrap_or_default();
    let mut options = BTreeMap::new();
    for part in parts {
        let pair = part
            .split_once('=')
            .filter(|(_, value)| !value.contains('='));
        let Some((name, value)) = pair else {
            return Err(invalid(format_args!("{part:?} is not an option")));
        };
        if !["pub-key", "priv-key", "sign-method", "ttl"].contains(&name) {
            return Err(invalid(format_args!(
                "option {name:?} is not known; remove it"
            )));
        }
        if options.insert(name, value).is_some() {
            return Err(invalid(format_args!("option {name:?} is given twice")));
        }
    }
    match kind {
        "" if options.is_empty() => Ok(TokenKind::None),
        "simple" if options.is_empty() => Ok(TokenKind::Simple),
        "jwt" => Ok(TokenKind::Jwt(Arc::new(jwt(&options)?))),
        "" | "simple" => Err(invalid(format_args!("only jwt has options; remove them"))),
        other => Err(invalid(format_args!(
            "must be simple or jwt, not {other:?}"
        ))),
    }
}

fn jwt(options: &BTreeMap<&str, &str>) -> Result<Jwt, FlagError> {
    let method = options.get("sign-method").copied().unwrap_or_default();
    if !SIGN_METHODS.iter().any(|(name, _)| *name == method) {
        let known: Vec<&str> = SIGN_METHODS.iter().map(|(name, _)| *name).collect();
        let known = known.join(", ");
        return Err(invalid(format_args!(
            "sign-method must be one of {known}, not {method:?}"
        )));
    }
    let ttl = match options.get("ttl").copied() {
        None | Some("") => DEFAULT_TTL,
        Some(text) => {
            go::duration(text).map_err(|reason| invalid(format_args!("ttl {text:?}: {reason}")))?
        }
    };
    let read_key = |name: &str| {
        let path = options.get(name).filter(|path| !path.is_empty());
        let key = path.map(|path| {
            let bytes = std::fs::read(path).map(zeroize::Zeroizing::new);
            bytes.map_err(|error| invalid(format_args!("{name} {path}: {error}")))
        });
        key.transpose()
    };
    let (public, private) = (read_key("pub-key")?, read_key("priv-key")?);
    let public = public.as_ref().map(|bytes| bytes.as_slice());
    let private = private.as_ref().map(|bytes| bytes.as_slice());
    Jwt::new(method, public, private, ttl).map_err(|error| invalid(format_args!("{error}")))
}

fn invalid(reason: std::fmt::Arguments<'_>) -> FlagError {
    FlagError::new(format!("invalid value for flag -auth-token: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::super::tests::settings;

    fn error(flag: &str) -> String {
        settings(&[flag], &[]).unwrap_err()
    }

    #[test]
    fn errors_are_one_line() {
        for (flag, reason) in [
            (
                "--auth-token=paseto",
                "must be simple or jwt, not \"paseto\"",
            ),
            ("--auth-token=simple,ttl=5m", "only jwt has options"),
            ("--auth-token=jwt", "sign-method must be one of RS256,"),
            ("--auth-token=jwt,x", "\"x\" is not an option"),
            (
                "--auth-token=jwt,color=red",
                "option \"color\" is not known",
            ),
            (
                "--auth-token=jwt,ttl=1m,ttl=2m",
                "option \"ttl\" is given twice",
            ),
            ("--auth-token=jwt,sign-method=HS256,ttl=x", "ttl \"x\""),
            (
                "--auth-token=jwt,sign-method=HS256",
                "this sign-method needs priv-key",
            ),
            (
                "--auth-token=jwt,sign-method=HS256,priv-key=/nonexistent",
                "priv-key /nonexistent",
            ),
            ("--password-hash=md5", "must be bcrypt or argon2id"),
        ] {
            let error = error(flag);
            assert!(error.contains(reason), "{flag}: {error}");
            assert!(!error.contains('\n'), "{error}");
        }
    }

    #[test]
    fn the_defaults_are_those_of_etcd() {
        let defaults = settings(&[], &[]).unwrap();
        assert_eq!(defaults.token_ttl.as_secs(), 300);
        let bcrypt = mainstay_api::PasswordAlgorithm::Bcrypt { cost: 10 };
        assert_eq!(defaults.logins.password_hash, bcrypt);
        for invalid in ["--bcrypt-cost=3", "--bcrypt-cost=32"] {
            let replaced = settings(&[invalid], &[]).unwrap();
            assert_eq!(replaced.logins.password_hash, bcrypt);
            assert!(replaced.log.warnings[0].starts_with(invalid));
        }
        assert!(!defaults.logins.by_certificate);
        let argon = settings(&["--password-hash=argon2id", "--auth-token="], &[]).unwrap();
        let argon2id = mainstay_api::PasswordAlgorithm::Argon2id;
        assert_eq!(argon.logins.password_hash, argon2id);
    }
}
