//! Authenticates clients: credentials, passwords and tokens.
//!
//! A client is identified by its token, or by the certificate of its connection. The JSON gateway
//! ignores the certificate. Permissions are not checked here: `store/member/apply` knows which permissions
//! a request needs, and `store/member/auth` knows which permissions a user has.
//!
//! No password or token is logged, shown by `Debug`, or part of an error. This module overwrites its
//! own copies of passwords and tokens in memory when it drops them. The copies in network buffers and
//! in responses are not overwritten.

pub mod credentials;
mod error;
mod hashing_queues;
mod jwt;
mod leaky_buckets;
pub mod limits;
mod password_cost;
mod passwords;
mod refusals;
mod right_passwords;
mod throttle;
mod wrong_passwords;

use std::sync::Arc;

use bytes::Bytes;
use mainstay_admission::Owner;
use mainstay_apply::{AppliedState, Tenant, describe::Text};
use mainstay_auth::{Auth, Caller, Registry, TokenHash};
use rand::TryRng;
use rand::rngs::SysRng;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, timeout_at};
use zeroize::Zeroizing;

pub use error::Error;
pub use jwt::{Jwt, JwtError, SIGN_METHODS};
pub use passwords::PasswordAlgorithm;

use crate::limits::USER_NAME_BYTES;
use credentials::Credentials;
use jwt::Audience;
use passwords::Passwords;
pub use refusals::{Reason, Refusals};
use throttle::Throttle;

/// Random bytes in a token.
const SECRET_BYTES: usize = 32;
/// Separates the secret of a token from the index of its log entry.
const SEPARATOR: char = '.';

/// The type of tokens (`--auth-token`).
#[derive(Clone)]
pub enum TokenKind {
    /// No logins with passwords. Only certificates identify users.
    None,
    Simple,
    Jwt(Arc<Jwt>),
}

/// Settings from flags.
#[derive(Clone)]
pub struct LoginSettings {
    pub tokens: TokenKind,
    pub password_hash: PasswordAlgorithm,
    /// The highest cost of bcrypt in the stores. The cost of new passwords is always allowed.
    pub store_password_cost_max: u32,
    /// Failed logins per minute for one user and address. 0 means no limit.
    pub attempts_per_minute: u32,
    /// `--client-cert-auth`: the common name of the client certificate is the user.
    pub by_certificate: bool,
}

impl std::fmt::Debug for LoginSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoginSettings").finish_non_exhaustive()
    }
}

/// Authenticates the clients of one store on this member.
pub struct Logins {
    /// The store whose users log in here.
    store: Audience,
    auth: Auth,
    applied_state: AppliedState,
    tokens: TokenKind,
    passwords: Passwords,
    store_password_cost_max: u32,
    attempts_per_minute: u32,
    throttle: Throttle,
    pub refusals: Arc<Refusals>,
    pub by_certificate: bool,
}

/// Shows that a password was correct at this auth revision.
pub struct VerifiedPassword {
    pub auth_revision: u64,
}

impl Logins {
    pub fn new(applied_state: AppliedState, settings: LoginSettings) -> Logins {
        let default = applied_state.default_tenant();
        Logins {
            store: Audience::default(),
            auth: default.auth.clone(),
            applied_state,
            tokens: settings.tokens,
            passwords: Passwords::new(settings.password_hash),
            store_password_cost_max: match settings.password_hash {
                PasswordAlgorithm::Bcrypt { cost } => settings.store_password_cost_max.max(cost),
                PasswordAlgorithm::Argon2id => settings.store_password_cost_max,
            },
            attempts_per_minute: settings.attempts_per_minute,
            throttle: Throttle::new(settings.attempts_per_minute),
            refusals: Arc::default(),
            by_certificate: settings.by_certificate,
        }
    }

    /// The logins of another store. Its failed logins do not lock out the users of other stores.
    pub fn of_store(&self, tenant: &Tenant) -> Logins {
        Logins {
            store: Audience {
                id: tenant.id,
                name: Some(tenant.settings().name.clone()),
            },
            auth: tenant.auth.clone(),
            applied_state: self.applied_state.clone(),
            tokens: self.tokens.clone(),
            passwords: self.passwords.of_store(Owner::Store(tenant.id)),
            store_password_cost_max: self.store_password_cost_max,
            attempts_per_minute: self.attempts_per_minute,
            throttle: Throttle::new(self.attempts_per_minute),
            refusals: self.refusals.clone(),
            by_certificate: self.by_certificate,
        }
    }

    pub fn has_signed_tokens(&self) -> bool {
        matches!(self.tokens, TokenKind::Jwt(_))
    }

    pub fn auth(&self) -> &Auth {
        &self.auth
    }

    pub fn registry(&self) -> Arc<Registry> {
        self.auth.registry()
    }

    /// Returns the user of these credentials. While authentication is off, they are ignored. If this
    /// member has not applied the log entry of a token yet, the call waits for the entry until the deadline.
    pub async fn identify(
        &self,
        credentials: &Credentials,
        deadline: Instant,
    ) -> Result<Caller, Error> {
        let identified = self.identify_with_registry(credentials, deadline).await;
        identified.map(|(caller, _)| caller)
    }

    /// Like [`Logins::identify`], and also returns the users and roles at that moment. Check permissions
    /// with the returned registry. A newer registry could refuse the caller, because the caller has an
    /// older auth revision.
    pub async fn identify_with_registry(
        &self,
        credentials: &Credentials,
        deadline: Instant,
    ) -> Result<(Caller, Arc<Registry>), Error> {
        let mut registry = self.auth.registry();
        while registry.is_enabled() {
            let caller = self.user_of(credentials, &registry, deadline).await;
            // Apply may have changed users and tokens in the meantime. Then start again.
            let current = self.auth.registry();
            if Arc::ptr_eq(&registry, &current) {
                return Ok((caller?, registry));
            }
            registry = current;
        }
        Ok((Caller::Unauthenticated, registry))
    }

    async fn user_of(
        &self,
        credentials: &Credentials,
        registry: &Registry,
        deadline: Instant,
    ) -> Result<Caller, Error> {
        let revision = registry.revision();
        if let Some(token) = credentials.token() {
            let token = token.ok_or(Error::InvalidAuthToken)?;
            let user = self.user_of_token(token, revision, deadline).await;
            let user = user.ok_or(Error::InvalidAuthToken)?;
            // Check the user's credentials here, because some requests have no later permission check.
            registry.check_credentials(&user)?;
            return Ok(user);
        }
        Ok(match credentials.certificate_name() {
            Some(name) if self.by_certificate => Caller::User {
                name: name.to_owned(),
                revision,
            },
            _ => Caller::Unauthenticated,
        })
    }

    async fn user_of_token(&self, token: &str, revision: u64, deadline: Instant) -> Option<Caller> {
        match &self.tokens {
            TokenKind::None => None,
            TokenKind::Jwt(jwt) => {
                let (name, revision) = jwt.verify_for(&self.store, token)?;
                Some(Caller::User { name, revision })
            }
            TokenKind::Simple => {
                let (secret, index) = token.split_once(SEPARATOR)?;
                let index: u64 = index.parse().ok()?;
                let hash = hash(secret);
                let tokens = self.auth.tokens();
                let mut user = tokens.user(&hash);
                if user.is_none() {
                    if index > self.applied_state.applied_index() {
                        timeout_at(deadline, self.applied_state.wait_applied(index))
                            .await
                            .ok()?;
                    }
                    // Look again even if there was no wait: apply may have added the token after the first lookup.
                    user = tokens.user(&hash);
                }
                let name = user?.as_ref().to_owned();
                Some(Caller::User { name, revision })
            }
        }
    }

    /// The user that these credentials name, for the log. Checks no permission and never waits.
    pub fn name_of(&self, credentials: &Credentials) -> Option<String> {
        match (credentials.token(), &self.tokens) {
            (None, _) => credentials.certificate_name().map(str::to_owned),
            (Some(token), TokenKind::Jwt(jwt)) => Some(jwt.verify_for(&self.store, token?)?.0),
            (Some(token), TokenKind::Simple) => {
                let (secret, _) = token?.split_once(SEPARATOR)?;
                Some(self.auth.tokens().user(&hash(secret))?.to_string())
            }
            (Some(_), TokenKind::None) => None,
        }
    }

    /// Verifies a password. The check takes as long for an unknown user as for a wrong password. Some
    /// attempts fail before any hashing, for example if they are throttled, or if the user has no password.
    pub async fn verify(
        &self,
        name: &str,
        password: &Zeroizing<Vec<u8>>,
        credentials: &Credentials,
    ) -> Result<VerifiedPassword, Error> {
        let registry = self.auth.registry();
        if !registry.is_enabled() {
            return Err(Error::AuthNotEnabled);
        }
        let (remote, name_in_log) = (credentials.remote(), Text(name.as_bytes()));
        let log_refusal = |reason: &str| {
            tracing::warn!(
                reason,
                user = %name_in_log,
                %remote,
                "logins are refused before their password is checked"
            );
        };
        let refuse = |reason: Reason| {
            self.refusals.count(reason);
            log_refusal(reason.label());
        };
        let user = registry.user(name);
        if user.is_none() && name.len() > USER_NAME_BYTES {
            // A long name must not reach the hasher or the tables of failed logins.
            refuse(Reason::LongName);
            return Err(Error::AuthFailed);
        }
        if user.is_some_and(|user| user.has_no_password()) {
            log_refusal("the user has no password");
            return Err(Error::NoPasswordUser);
        }
        // A backup or an earlier release can bring such a hash.
        let cost = user.map_or(Ok(()), |user| self.check_cost(user.password_hash()));
        cost.inspect_err(|_| log_refusal("the hash costs more than --max-store-password-cost"))?;
        let too_many = || {
            refuse(Reason::ManyFailures);
            Error::TooManyRequests
        };
        let wrong = || {
            tracing::warn!(
                reason = user.map_or("unknown user", |_| "invalid password"),
                user = %name_in_log,
                %remote,
                "login failed: wrong password or unknown user"
            );
            Error::AuthFailed
        };
        let hash = user.map(|user| Bytes::copy_from_slice(user.password_hash()));
        let address = credentials.address();
        let guess = self
            .throttle
            .guess(name, address, hash.as_deref(), password);
        if self.throttle.has_failed_before(guess) {
            let is_within_limit = self.throttle.count_repetition(name, address);
            return Err(if is_within_limit { wrong() } else { too_many() });
        }
        let attempt = self.throttle.attempt(name, address).ok_or_else(too_many)?;
        let queue = attempt.queue();
        let verified = self.passwords.verify(password.clone(), hash, &queue).await;
        let is_correct = verified.inspect_err(|error| {
            if *error == Error::TooManyRequests {
                refuse(Reason::ManyWaiting);
            }
        })?;
        if !is_correct {
            attempt.record_failure(guess);
            return Err(wrong());
        }
        attempt.record_success();
        Ok(VerifiedPassword {
            auth_revision: registry.revision(),
        })
    }

    pub fn is_too_costly_for_stores(&self, hash: &[u8]) -> bool {
        password_cost::exceeds(hash, self.store_password_cost_max)
    }

    /// The default store may have any hash.
    pub fn check_cost(&self, hash: &[u8]) -> Result<(), Error> {
        match self.store.name.is_some() && self.is_too_costly_for_stores(hash) {
            true => Err(Error::PasswordTooCostly),
            false => Ok(()),
        }
    }

    /// Hashes a password for storage.
    pub async fn hash(&self, password: Zeroizing<Vec<u8>>) -> Result<Bytes, Error> {
        self.passwords.hash(password).await
    }

    /// Hashes the new password of a user. If it is the present one, the hash stays, and so do the user's open calls.
    /// Only for callers with the role root: the time of this call depends on the user's hash.
    pub async fn hash_for(&self, name: &str, password: Zeroizing<Vec<u8>>) -> Result<Bytes, Error> {
        let stored = self
            .registry()
            .user(name)
            .map(|user| Bytes::copy_from_slice(user.password_hash()));
        self.passwords
            .hash_or_keep(password, stored.unwrap_or_default())
            .await
    }

    /// Returns a signed token, or `None` for simple tokens. A simple token needs a log entry instead of a signature.
    pub async fn sign_token(
        &self,
        name: &str,
        verified: &VerifiedPassword,
    ) -> Option<Result<Zeroizing<String>, Error>> {
        match &self.tokens {
            TokenKind::Simple => None,
            TokenKind::None => Some(Err(Error::AuthFailed)),
            TokenKind::Jwt(jwt) => {
                let (jwt, name) = (jwt.clone(), name.to_owned());
                let (store, revision) = (self.store.clone(), verified.auth_revision);
                let signed = self
                    .passwords
                    .run(move || jwt.sign_for(&store, &name, revision));
                Some(signed.await.and_then(|signed| signed))
            }
        }
    }
}

/// A new simple token, before it has a log entry.
pub struct NewToken {
    secret: Zeroizing<String>,
}

impl NewToken {
    pub fn new() -> Result<NewToken, Error> {
        let mut bytes = Zeroizing::new([0_u8; SECRET_BYTES]);
        SysRng.try_fill_bytes(bytes.as_mut()).map_err(|error| {
            tracing::error!(%error, "cannot get random bytes from the system");
            Error::Internal
        })?;
        let mut secret = Zeroizing::new(String::with_capacity(2 * SECRET_BYTES));
        for byte in bytes.iter() {
            for half in [byte >> 4, byte & 15] {
                secret.push(char::from_digit(u32::from(half), 16).unwrap_or('0'));
            }
        }
        Ok(NewToken { secret })
    }

    /// The hash of the token. Only the hash is sent to other members.
    pub fn hash(&self) -> TokenHash {
        hash(&self.secret)
    }

    /// The token for the client. A member can verify it after it has applied the log entry with
    /// this `index`.
    pub fn token(&self, index: u64) -> String {
        format!("{}{SEPARATOR}{index}", self.secret.as_str())
    }
}

fn hash(secret: &str) -> TokenHash {
    Sha256::digest(secret.as_bytes()).into()
}

/// Moves a password out of a request. The password is overwritten when the result is dropped.
pub fn take_password(password: &mut Vec<u8>) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(std::mem::take(password))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_has_a_secret_and_an_index() {
        let new_token = NewToken::new().unwrap();
        let token = new_token.token(77);
        let (secret, index) = token.split_once(SEPARATOR).unwrap();
        assert_eq!((secret.len(), index), (2 * SECRET_BYTES, "77"));
        assert_eq!(hash(secret), new_token.hash());
        assert_ne!(NewToken::new().unwrap().hash(), new_token.hash());
    }

    #[test]
    fn a_password_is_removed_from_its_request() {
        let mut password = b"secret".to_vec();
        assert_eq!(take_password(&mut password).as_slice(), b"secret");
        assert!(password.is_empty());
    }
}
