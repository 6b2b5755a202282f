//! The password of a user, from the Secret in its spec.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use mainstay_operator_api::access::PasswordSpec;
use mainstay_operator_api::secret::PasswordRef;
use mainstay_operator_api::{MainstayCluster, MainstayUser};
use rand::RngExt;
use rand::distr::Alphanumeric;

use super::error::Error;
use super::ready_state::ReadyState;
use super::reason;
use super::reconciler::Reconciler;

/// The length of generated passwords: 32 random letters and digits contain 190 random bits, and need no quotes in a shell.
const LENGTH: usize = 32;
/// The longest password for bcrypt, in bytes.
const BCRYPT_BYTES_MAX: usize = 72;
/// The server flag that selects argon2, and the longest password for argon2 in bytes.
const ARGON2: (&str, usize) = ("--password-hash=argon2id", 512);

/// A password, with the version of its Secret.
pub struct Password {
    pub text: String,
    /// Identifies the version of the Secret.
    pub version: String,
}

/// Reads the password from its Secret. If the password is missing and `generate` is set, creates one. If the Secret still
/// has no password, returns a `ReadyState` that says what the user must do.
pub async fn read_or_generate(
    reconciler: &Reconciler<'_, MainstayUser>,
    cluster: &MainstayCluster,
    spec: &PasswordSpec,
) -> Result<Result<Password, ReadyState>, Error> {
    let PasswordRef { name, key } = &spec.secret;
    let mut found = reconciler.secret(name).await?;
    let may_write = found.as_ref().is_none_or(|found| reconciler.is_own(found));
    let has_correct_owner = found
        .as_ref()
        .is_some_and(|found| reconciler.has_correct_owner(found));
    let data = found.as_ref().and_then(|found| found.data.clone());
    let desired = desired_data(data, key, spec.generate);
    if let Some((data, has_changed)) = desired
        && may_write
        && (has_changed || !has_correct_owner)
    {
        reconciler
            .write_secret(name, found.as_ref(), "Opaque", data)
            .await?;
        found = reconciler.secret(name).await?;
    }
    let password = found.as_ref().and_then(|found| read(&spec.secret, found));
    let Some(password) = password else {
        let message = format!(
            "Secret {name} is missing or has no text under the key {key}: add a password there"
        );
        return Ok(Err(ReadyState::new(reason::SECRET_MISSING, message)));
    };
    Ok(match length_problem(name, &password.text, cluster) {
        Some(state) => Err(state),
        None => Ok(password),
    })
}

/// Checks the length of the password before the user is changed in the store. Some changes delete the user and create it
/// again, and the creation would fail with a password that is too long.
fn length_problem(secret: &str, password: &str, cluster: &MainstayCluster) -> Option<ReadyState> {
    let (argument, argon2_max) = ARGON2;
    let arguments = &cluster.spec.server.extra_args;
    let is_argon2 = arguments.iter().any(|arg| arg == argument);
    let max = if is_argon2 {
        argon2_max
    } else {
        BCRYPT_BYTES_MAX
    };
    let length = password.len();
    if length <= max {
        return None;
    }
    let mut message = format!(
        "the password in Secret {secret} has {length} bytes, and members accept at most {max}: use a \
         shorter one"
    );
    if !is_argon2 && length <= argon2_max {
        let name = cluster.name_any();
        message.push_str(&format!(
            ", or set {argument} in spec.server.extraArgs of MainstayCluster {name}"
        ));
    }
    Some(ReadyState::new(reason::PASSWORD_TOO_LONG, message))
}

type Data = BTreeMap<String, ByteString>;

/// Returns the data that the Secret should have, and whether it differs from `data`. `None` if the Secret does not exist and
/// no password may be generated.
fn desired_data(data: Option<Data>, key: &str, generate: bool) -> Option<(Data, bool)> {
    let mut desired = match data {
        None if !generate => return None,
        data => data.unwrap_or_default(),
    };
    let is_missing = generate && !desired.contains_key(key);
    if is_missing {
        desired.insert(key.to_owned(), random());
    }
    Some((desired, is_missing))
}

fn read(reference: &PasswordRef, secret: &Secret) -> Option<Password> {
    Some(Password {
        text: reference.read(secret)?.to_owned(),
        version: reference.version(secret)?,
    })
}

fn random() -> ByteString {
    let characters = rand::rng().sample_iter(Alphanumeric).take(LENGTH);
    ByteString(characters.collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn passwords_are_long_and_random() {
        let (one, other) = (random(), random());
        assert_eq!(one.0.len(), LENGTH);
        assert_ne!(one, other);
        assert!(one.0.iter().all(u8::is_ascii_alphanumeric));
    }

    #[test]
    fn a_password_is_generated_once_for_each_key() {
        assert_eq!(desired_data(None, "a", false), None);
        let (first, has_changed) = desired_data(None, "a", true).unwrap();
        assert!(has_changed && first["a"].0.len() == LENGTH);
        let second = desired_data(Some(first.clone()), "a", true);
        assert_eq!(second, Some((first.clone(), false)));
        let (both, has_changed) = desired_data(Some(first.clone()), "b", true).unwrap();
        assert!(has_changed && both["a"] == first["a"] && both.contains_key("b"));
        // Without `generate`, the operator adds no password: a person must put it into the Secret.
        assert_eq!(
            desired_data(Some(first.clone()), "b", false),
            Some((first, false))
        );
    }

    #[test]
    fn passwords_that_members_would_refuse_are_reported() {
        let cluster_with = |arguments: &[&str]| {
            let spec = json!({ "server": { "extraArgs": arguments } });
            MainstayCluster::new("db", serde_json::from_value(spec).unwrap())
        };
        let (bcrypt, argon2) = (
            cluster_with(&[]),
            cluster_with(&["--password-hash=argon2id"]),
        );
        let message_for = |length: usize, cluster: &MainstayCluster| {
            // The limit is in bytes, not in characters.
            let state = length_problem("s", &"\u{e4}".repeat(length / 2), cluster)?;
            assert_eq!(state.reason, reason::PASSWORD_TOO_LONG);
            Some(state.message)
        };
        assert_eq!(message_for(72, &bcrypt), None);
        let message = message_for(74, &bcrypt).unwrap();
        assert!(
            message.contains("has 74 bytes, and members accept at most 72"),
            "{message}"
        );
        assert!(message.contains("of MainstayCluster db"), "{message}");
        assert!(!message_for(514, &bcrypt).unwrap().contains("argon2id"));
        assert_eq!(message_for(512, &argon2), None);
        assert!(message_for(514, &argon2).unwrap().contains("at most 512"));
    }
}
