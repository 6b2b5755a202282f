//! Hashes passwords on separate threads with a low priority, a few at a time. If there are many
//! logins, they delay each other, but not heartbeats, appends or apply. `hashing_queues.rs` decides
//! which password is next.

use std::sync::Arc;

use argon2::{Algorithm, Argon2, Params, PasswordHasher, PasswordVerifier, Version};
use bytes::Bytes;
use mainstay_admission::{FairPool, Owner};
use mainstay_threads::{Pool, cores, names};
use rand::TryRng;
use rand::rngs::SysRng;
use zeroize::Zeroizing;

use super::hashing_queues::{HashingQueue, HashingQueues};
use super::right_passwords::{Match, RightPasswords};
use crate::Error;
use crate::limits::{BCRYPT_BYTES, HASHING_NICENESS, HASHING_THREADS, PASSWORD_BYTES};

const SALT_BYTES: usize = 16;
/// The salt for unknown users. Their passwords are hashed too, so that the response takes as long
/// as for existing users.
const UNKNOWN_USER_SALT: [u8; SALT_BYTES] = [0; SALT_BYTES];

/// Memory in KiB, passes and lanes of Argon2id: the minimum that OWASP recommends. These values suit
/// a machine with two cores.
const ARGON2_KIB: u32 = 19 * 1024;
const ARGON2_PASSES: u32 = 2;
const ARGON2_LANES: u32 = 1;

/// The algorithm for new passwords. A stored hash names its algorithm, so hashes of both algorithms can
/// always be verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordAlgorithm {
    Bcrypt { cost: u32 },
    Argon2id,
}

pub struct Passwords {
    algorithm: PasswordAlgorithm,
    /// `None` if the threads could not be started.
    pool: Option<Arc<Pool>>,
    slots: FairPool,
    owner: Owner,
    /// The queue for hashing the new passwords that root sets.
    new_passwords: Arc<HashingQueue>,
    right: RightPasswords,
}

/// How many passwords are hashed at the same time: at most one per two cores.
pub fn threads() -> usize {
    (cores() / 2).clamp(1, HASHING_THREADS)
}

fn lower_priority() {
    // On Linux, `nice` changes the priority of the calling thread only.
    if let Err(error) = rustix::process::nice(HASHING_NICENESS) {
        tracing::warn!(%error, "cannot lower the priority of the threads that hash passwords");
    }
}

impl Passwords {
    pub fn new(algorithm: PasswordAlgorithm) -> Passwords {
        let pool = Pool::with_setup(names::PASSWORDS, threads(), lower_priority);
        let pool = pool.inspect_err(|error| {
            tracing::error!(%error, "cannot start the threads that hash passwords: logins with passwords will fail");
        });
        Passwords {
            algorithm,
            pool: pool.ok().map(Arc::new),
            slots: FairPool::new(threads()),
            owner: Owner::Host,
            new_passwords: HashingQueues::new(1).queue(),
            right: RightPasswords::default(),
        }
    }

    /// The stores share the threads, and each has its own queues.
    pub fn of_store(&self, owner: Owner) -> Passwords {
        Passwords {
            algorithm: self.algorithm,
            pool: self.pool.clone(),
            slots: self.slots.clone(),
            owner,
            new_passwords: HashingQueues::new(1).queue(),
            right: RightPasswords::default(),
        }
    }

    pub async fn hash(&self, password: Zeroizing<Vec<u8>>) -> Result<Bytes, Error> {
        let algorithm = self.algorithm;
        check_length(algorithm, &password)?;
        let mut salt = [0; SALT_BYTES];
        SysRng.try_fill_bytes(&mut salt).map_err(|error| {
            tracing::error!(%error, "cannot get random bytes from the system");
            Error::Internal
        })?;
        let _turn = self.new_passwords.wait().await?;
        self.run(move || hash_with_salt(algorithm, &password, salt))
            .await?
    }

    /// Like [`Passwords::hash`], but returns `stored` if that is a hash of this password with the same algorithm and cost.
    pub async fn hash_or_keep(
        &self,
        password: Zeroizing<Vec<u8>>,
        stored: Bytes,
    ) -> Result<Bytes, Error> {
        let new = self.hash(password.clone()).await?;
        let is_same = parameters(&new) == parameters(&stored)
            && (self.verify(password, Some(stored.clone()), &self.new_passwords)).await?;
        Ok(if is_same { stored } else { new })
    }

    /// Whether the password matches the hash. Without a hash the result is false, but the check
    /// takes the same time. Waits until the request is first in its queue.
    pub async fn verify(
        &self,
        password: Zeroizing<Vec<u8>>,
        hash: Option<Bytes>,
        queue: &HashingQueue,
    ) -> Result<bool, Error> {
        // Refuse a password that is too long before hashing uses CPU time. No user can have such a password.
        if password.len() > PASSWORD_BYTES {
            return Ok(false);
        }
        let algorithm = self.algorithm;
        let candidate = Match::of(hash.as_deref().unwrap_or_default(), &password);
        if self.right.contains(candidate) {
            return Ok(true);
        }
        let _turn = queue.wait().await?;
        if self.right.contains(candidate) {
            return Ok(true);
        }
        let is_right = self
            .run(move || match hash {
                Some(hash) => matches(&password, &hash),
                None => {
                    drop(hash_with_salt(algorithm, &password, UNKNOWN_USER_SALT));
                    Ok(false)
                }
            })
            .await??;
        if is_right {
            self.right.insert(candidate);
        }
        Ok(is_right)
    }

    /// Runs CPU-intensive work of a login on the threads for hashing.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let slot = self.slots.take(self.owner, 1).await;
        let pool = self.pool.as_ref().ok_or(Error::Internal)?;
        let task = pool.run(move || {
            // Released after the work, even if the caller no longer waits.
            let _slot = slot;
            work()
        });
        task.await.map_err(|error| {
            tracing::error!(%error, "hashing a password panicked");
            Error::Internal
        })
    }
}

fn check_length(algorithm: PasswordAlgorithm, password: &[u8]) -> Result<(), Error> {
    match algorithm {
        PasswordAlgorithm::Bcrypt { .. } if password.len() > BCRYPT_BYTES => {
            Err(Error::PasswordTooLongForBcrypt)
        }
        PasswordAlgorithm::Argon2id if password.len() > PASSWORD_BYTES => {
            Err(Error::PasswordTooLong)
        }
        _ => Ok(()),
    }
}

fn hash_with_salt(
    algorithm: PasswordAlgorithm,
    password: &[u8],
    salt: [u8; SALT_BYTES],
) -> Result<Bytes, Error> {
    let log_failure = |error: String| {
        tracing::error!(error, "a password could not be hashed");
        Error::Internal
    };
    match algorithm {
        PasswordAlgorithm::Bcrypt { cost } => {
            let hash = bcrypt::hash_with_salt(password, cost, salt);
            let hash = hash.map_err(|error| log_failure(error.to_string()))?;
            // Label the hash with the version `2a`, as Go does. The label does not change the algorithm.
            Ok(hash.format_for_version(bcrypt::Version::TwoA).into())
        }
        PasswordAlgorithm::Argon2id => {
            let hash =
                argon2().and_then(|argon2| argon2.hash_password_with_salt(password, &salt).ok());
            let hash =
                hash.ok_or_else(|| log_failure("argon2 refused its parameters".to_owned()))?;
            Ok(hash.to_string().into())
        }
    }
}

/// The algorithm and the cost of a hash: its fields before the salt.
fn parameters(hash: &[u8]) -> Vec<&[u8]> {
    let fields = if hash.starts_with(b"$argon2") { 4 } else { 3 };
    hash.split(|byte| *byte == b'$').take(fields).collect()
}

fn argon2() -> Option<Argon2<'static>> {
    let params = Params::new(ARGON2_KIB, ARGON2_PASSES, ARGON2_LANES, None).ok()?;
    Some(Argon2::new(Algorithm::Argon2id, Version::V0x13, params))
}

/// Verifies with the algorithm of the hash. An invalid hash matches no password.
fn matches(password: &[u8], hash: &[u8]) -> Result<bool, Error> {
    let Ok(hash) = std::str::from_utf8(hash) else {
        return Ok(false);
    };
    if !hash.starts_with("$argon2") {
        return Ok(bcrypt::verify(password, hash).unwrap_or(false));
    }
    match Argon2::default().verify_password(password, hash) {
        // The password may be right, so it must not be remembered as wrong.
        Err(error @ argon2::password_hash::Error::OutOfMemory) => {
            tracing::error!(%error, "a password could not be verified");
            Err(Error::Internal)
        }
        result => Ok(result.is_ok()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAST: PasswordAlgorithm = PasswordAlgorithm::Bcrypt { cost: 4 };

    fn secret(text: &str) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(text.into())
    }

    #[tokio::test]
    async fn both_algorithms_are_verified_whichever_is_configured() {
        for (stored, configured) in [
            (FAST, PasswordAlgorithm::Argon2id),
            (PasswordAlgorithm::Argon2id, FAST),
        ] {
            let hash = Passwords::new(stored).hash(secret("right")).await.unwrap();
            let passwords = Passwords::new(configured);
            let queue = HashingQueues::new(1).queue();
            let verify = |text: &str| passwords.verify(secret(text), Some(hash.clone()), &queue);
            assert!(verify("right").await.unwrap(), "{stored:?}");
            assert!(!verify("wrong").await.unwrap(), "{stored:?}");
            assert!(!verify("").await.unwrap(), "{stored:?}");
        }
    }

    #[tokio::test]
    async fn an_empty_password_can_match_and_an_invalid_hash_cannot() {
        let passwords = Passwords::new(PasswordAlgorithm::Argon2id);
        let hash_of_empty = Passwords::new(FAST).hash(secret("")).await.unwrap();
        assert!(hash_of_empty.starts_with(b"$2a$04$"));
        let queue = HashingQueues::new(1).queue();
        let verify = |hash| passwords.verify(secret(""), Some(hash), &queue);
        assert!(verify(hash_of_empty).await.unwrap());
        for invalid in [&b""[..], b"\xff", b"$2a$10$short", b"$argon2id$x"] {
            assert!(!verify(Bytes::copy_from_slice(invalid)).await.unwrap());
        }
    }

    #[tokio::test]
    async fn a_hash_is_kept_only_for_the_same_password_and_parameters() {
        let algorithms = [
            FAST,
            PasswordAlgorithm::Bcrypt { cost: 5 },
            PasswordAlgorithm::Argon2id,
        ];
        for old in algorithms {
            let stored = Passwords::new(old).hash(secret("same")).await.unwrap();
            for (new, password) in algorithms
                .map(|new| (new, "same"))
                .into_iter()
                .chain([(old, "other")])
            {
                let passwords = Passwords::new(new);
                let hash = passwords
                    .hash_or_keep(secret(password), stored.clone())
                    .await
                    .unwrap();
                assert_eq!(
                    hash == stored,
                    (new, password) == (old, "same"),
                    "{old:?} {new:?} {password}"
                );
            }
        }
    }

    #[tokio::test]
    async fn passwords_above_the_limit_are_refused() {
        let bcrypt = Passwords::new(FAST);
        let long = "x".repeat(BCRYPT_BYTES + 1);
        let result = bcrypt.hash(secret(&long)).await;
        assert_eq!(result, Err(Error::PasswordTooLongForBcrypt));
        let hash = bcrypt.hash(secret(&long[1..])).await.unwrap();
        let longer = "x".repeat(PASSWORD_BYTES + 1);
        let argon = Passwords::new(PasswordAlgorithm::Argon2id);
        let result = argon.hash(secret(&longer)).await;
        assert_eq!(result, Err(Error::PasswordTooLong));
        // bcrypt compares only the first 72 bytes, so without the limit this password would match the hash.
        assert_eq!(
            bcrypt
                .verify(secret(&longer), Some(hash), &HashingQueues::new(1).queue())
                .await,
            Ok(false)
        );
    }

    /// The shared pool is the pool of `spawn_blocking`. The test keeps this pool busy and hashes a
    /// password. Then it keeps a hashing thread busy and runs a task in the shared pool.
    #[test]
    fn hashing_and_the_shared_pool_do_not_block_each_other() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .max_blocking_threads(1)
            .build()
            .unwrap();
        runtime.block_on(async {
            let passwords = Passwords::new(FAST);
            let (release, release_signal) = std::sync::mpsc::channel::<()>();
            let busy = tokio::task::spawn_blocking(move || release_signal.recv());
            assert!(passwords.hash(secret("x")).await.is_ok());
            release.send(()).unwrap();
            busy.await.unwrap().unwrap();
            let (release, release_signal) = std::sync::mpsc::channel::<()>();
            let hashing = passwords.run(move || release_signal.recv());
            tokio::pin!(hashing);
            assert!(futures::poll!(&mut hashing).is_pending());
            tokio::task::spawn_blocking(|| ()).await.unwrap();
            release.send(()).unwrap();
            hashing.await.unwrap().unwrap();
        });
    }

    #[tokio::test]
    async fn only_hashing_threads_have_a_low_priority() {
        let nice = || rustix::process::nice(0).unwrap();
        let passwords = Passwords::new(FAST);
        let own_niceness = nice();
        let hashing_niceness = passwords.run(nice).await.unwrap();
        assert_eq!(hashing_niceness, (own_niceness + HASHING_NICENESS).min(19));
        assert_eq!(nice(), own_niceness);
    }
}
