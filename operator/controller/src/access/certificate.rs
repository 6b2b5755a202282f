//! The certificate of a user or a store. The client CA of the cluster signs it. The certificate is renewed before it expires and when
//! the CA changes. A cluster without authentication lets every certificate read and write all keys, so then none is issued unasked.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use mainstay_client::access::AuthStatus;
use mainstay_operator_act::tls::{self, CertificateRequest, CertificateWithKey, Purpose};
use mainstay_operator_api::cluster::MainstayCluster;
use mainstay_operator_api::owner::foreign_object_advice;
use mainstay_operator_api::tls::TlsSource;
use mainstay_operator_plan::observed::{Leaf, Plane};
use mainstay_transport::ClientTls;

use super::error::Error;
use super::ready_state::ReadyState;
use super::reason;
use super::reconciler::{AuthResource, Reconciler};
use super::secrets::Data;

const BUNDLE: &str = "ca.crt";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";
const ENDPOINTS: &str = "endpoints";
const DAY: Duration = Duration::from_secs(86_400);

/// What the operator must do with the Secret of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Nothing,
    /// Only the trusted CAs have changed.
    UpdateBundle,
    Issue,
}

/// What the Secret must have.
pub struct Wanted<'a> {
    pub secret_name: &'a str,
    pub common_name: &'a str,
    pub endpoints: Option<String>,
    /// If this is false, the Secret only gets the trusted CAs, so that its certificate works until it expires.
    pub may_issue: bool,
}

/// Whether the cluster checks permissions, and is not about to stop that. Without `spec.auth`, the operator leaves alone the
/// authentication that a person has enabled.
pub fn is_auth_enforced(cluster: &MainstayCluster, auth: AuthStatus) -> bool {
    auth.enabled && cluster.spec.auth.as_ref().is_none_or(|auth| auth.enabled)
}

/// The content of a CA Secret.
struct Authority {
    pair: CertificateWithKey,
    bundle: String,
}

/// Returns the expiry time of the certificate, or what prevents it. The time is `None` if no first certificate may be issued.
pub async fn issue_if_needed<K: AuthResource>(
    reconciler: &Reconciler<'_, K>,
    cluster: &MainstayCluster,
    wanted: &Wanted<'_>,
) -> Result<Result<Option<Time>, ReadyState>, Error> {
    let (name, common_name) = (wanted.secret_name, wanted.common_name);
    if cluster.spec.tls.source != TlsSource::Operator {
        update_trust(reconciler, name).await?;
        return Ok(Err(no_authority_state(
            reconciler.object.cluster(),
            common_name,
        )));
    }
    let ca_secret = tls::ca_secret(reconciler.object.cluster(), Plane::Client);
    let Some(authority) = reconciler
        .secret_of_cluster(&ca_secret)
        .await?
        .as_ref()
        .and_then(read_authority)
    else {
        let message =
            format!("Secret {ca_secret} is missing or incomplete; the operator creates it");
        return Ok(Err(ReadyState::new(reason::SECRET_MISSING, message)));
    };
    let found = reconciler.secret(name).await?;
    if let Some(foreign) = found.as_ref().filter(|found| !reconciler.is_own(found)) {
        let advice = foreign_object_advice(
            &format!("Secret {name}"),
            &foreign.metadata,
            &format!("{} {}", K::KIND, reconciler.object_name.name),
            "change spec.certificate.secretName",
        );
        let message = format!("Secret {name} belongs to something else: {advice}");
        return Ok(Err(ReadyState::new(reason::SECRET_FOREIGN, message)));
    }
    let no_data = Data::new();
    let data = found.as_ref().and_then(|found| found.data.as_ref());
    let data = data.unwrap_or(&no_data);
    let now = SystemTime::now();
    let renew_before = DAY.saturating_mul(cluster.spec.tls.renew_before_days);
    let mut desired = data.clone();
    match required_action(data, &authority, common_name, now, renew_before) {
        Action::Nothing => {}
        Action::Issue if wanted.may_issue => {
            let request = CertificateRequest {
                common_name: common_name.to_owned(),
                names: Vec::new(),
                purpose: Purpose::Client,
                lifetime: time::Duration::days(cluster.spec.tls.certificate_days.into()),
            };
            let issued_pair =
                tls::issue_leaf(&authority.pair, &request, now).map_err(tls::Error::from)?;
            desired = BTreeMap::from([
                (BUNDLE.to_owned(), bytes(&authority.bundle)),
                (CERTIFICATE.to_owned(), bytes(&issued_pair.certificate)),
                (KEY.to_owned(), bytes(&issued_pair.key)),
            ]);
        }
        Action::Issue if !data.contains_key(CERTIFICATE) => return Ok(Ok(None)),
        Action::Issue | Action::UpdateBundle => {
            desired.insert(BUNDLE.to_owned(), bytes(&authority.bundle));
        }
    }
    desired.extend(
        wanted
            .endpoints
            .as_deref()
            .map(|urls| (ENDPOINTS.to_owned(), bytes(urls))),
    );
    let expires_at = expiry(&desired);
    if desired != *data
        || !found
            .as_ref()
            .is_some_and(|found| reconciler.has_correct_owner(found))
    {
        reconciler
            .write_secret(name, found.as_ref(), "kubernetes.io/tls", desired)
            .await?;
    }
    Ok(Ok(Some(expires_at)))
}

fn no_authority_state(cluster: &str, common_name: &str) -> ReadyState {
    let message = format!(
        "the operator does not issue the certificates of MainstayCluster {cluster}: get a certificate with the common name \
         {common_name} from the cluster's issuer, and remove spec.certificate"
    );
    ReadyState::new(reason::NO_AUTHORITY, message)
}

/// Updates only the trusted CAs in a Secret that the operator wrote before `tls.source` was changed. After this update, the
/// client trusts members whose certificates come from the new issuer.
async fn update_trust<K: AuthResource>(
    reconciler: &Reconciler<'_, K>,
    name: &str,
) -> Result<(), Error> {
    let found = reconciler.secret(name).await?;
    let Some(found) = found.filter(|found| reconciler.is_own(found)) else {
        return Ok(());
    };
    // The operator is a client of the cluster too, so its own Secret has the CAs that all clients must trust.
    let operator_secret = tls::leaf_secret(reconciler.object.cluster(), Leaf::Operator);
    let operator_secret = reconciler.secret_of_cluster(&operator_secret).await?;
    let trusted_cas = operator_secret.and_then(|secret| secret.data?.remove(BUNDLE));
    let mut data = found.data.clone().unwrap_or_default();
    match trusted_cas {
        Some(trusted_cas) if data.get(BUNDLE) != Some(&trusted_cas) => {
            data.insert(BUNDLE.to_owned(), trusted_cas);
            let secret_type = "kubernetes.io/tls";
            reconciler
                .write_secret(name, Some(&found), secret_type, data)
                .await
        }
        _ => Ok(()),
    }
}

fn required_action(
    data: &Data,
    authority: &Authority,
    user: &str,
    now: SystemTime,
    renew_before: Duration,
) -> Action {
    let part = |key: &str| data.get(key).map_or(&[][..], |bytes| &bytes.0);
    let (certificate, key) = (part(CERTIFICATE), part(KEY));
    let certificates = tls::read_certificates(certificate);
    let is_current = certificates.first().is_some_and(|leaf| {
        let time_left = leaf.not_after.duration_since(now).unwrap_or_default();
        leaf.common_name == user && time_left > renew_before
    });
    let signer = authority.pair.certificate.as_bytes();
    let is_signed = tls::is_signed_by(certificate, signer);
    // This also checks that the key belongs to the certificate.
    let is_usable = ClientTls::from_pem(signer, (certificate, key), &[b"h2"]).is_ok();
    match is_current && is_signed && is_usable {
        false => Action::Issue,
        true if part(BUNDLE) != authority.bundle.as_bytes() => Action::UpdateBundle,
        true => Action::Nothing,
    }
}

fn read_authority(secret: &Secret) -> Option<Authority> {
    let data = secret.data.as_ref()?;
    let text = |key: &str| String::from_utf8(data.get(key)?.0.clone()).ok();
    Some(Authority {
        pair: CertificateWithKey {
            certificate: text(CERTIFICATE)?,
            key: text(KEY)?,
        },
        bundle: text(BUNDLE)?,
    })
}

fn expiry(data: &Data) -> Time {
    let certificates = data
        .get(CERTIFICATE)
        .map(|pem| tls::read_certificates(&pem.0));
    let certificates = certificates.unwrap_or_default();
    let end = certificates
        .first()
        .map_or(SystemTime::UNIX_EPOCH, |leaf| leaf.not_after);
    Time(Timestamp::try_from(end).unwrap_or_default())
}

fn bytes(text: &str) -> ByteString {
    ByteString(text.as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kube::runtime::reflector;
    use mainstay_operator_api::MainstayUser;
    use serde_json::{Value, json};

    use super::*;
    use crate::access::reconciler::ControllerContext;
    use crate::reconciler::context::Context;
    use crate::reconciler::fake_api;
    use crate::reconciler::metrics::ObjectName;

    const RENEW_BEFORE: Duration = Duration::from_secs(30 * 86_400);

    fn new_authority(name: &str, now: SystemTime) -> Authority {
        let pair = tls::new_ca(name, time::Duration::days(3650), now).unwrap();
        let bundle = pair.certificate.clone();
        Authority { pair, bundle }
    }

    fn secret_data(authority: &Authority, user: &str, days: i64, now: SystemTime) -> Data {
        let request = CertificateRequest {
            common_name: user.to_owned(),
            names: Vec::new(),
            purpose: Purpose::Client,
            lifetime: time::Duration::days(days),
        };
        let issued_pair = tls::issue_leaf(&authority.pair, &request, now).unwrap();
        BTreeMap::from([
            (BUNDLE.to_owned(), bytes(&authority.bundle)),
            (CERTIFICATE.to_owned(), bytes(&issued_pair.certificate)),
            (KEY.to_owned(), bytes(&issued_pair.key)),
        ])
    }

    #[test]
    fn a_new_certificate_is_issued_if_the_old_one_is_missing_or_broken() {
        let now = SystemTime::now();
        let authority = new_authority("a", now);
        let required_action =
            |data: &Data| required_action(data, &authority, "shop", now, RENEW_BEFORE);
        assert_eq!(required_action(&Data::new()), Action::Issue);
        let good = secret_data(&authority, "shop", 90, now);
        assert_eq!(required_action(&good), Action::Nothing);
        assert_eq!(
            required_action(&secret_data(&authority, "other", 90, now)),
            Action::Issue
        );
        let mut broken = good.clone();
        broken.insert(
            KEY.to_owned(),
            secret_data(&authority, "shop", 90, now)[KEY].clone(),
        );
        assert_eq!(
            required_action(&broken),
            Action::Issue,
            "the Secret has the key of another certificate"
        );
        broken.insert(CERTIFICATE.to_owned(), bytes("junk"));
        assert_eq!(required_action(&broken), Action::Issue);
    }

    #[test]
    fn a_certificate_is_renewed_before_it_expires() {
        let now = SystemTime::now();
        let authority = new_authority("a", now);
        let data = secret_data(&authority, "shop", 90, now);
        let action_after_days =
            |days: u32| required_action(&data, &authority, "shop", now + DAY * days, RENEW_BEFORE);
        assert_eq!(action_after_days(59), Action::Nothing);
        assert_eq!(action_after_days(61), Action::Issue);
        assert_eq!(action_after_days(1000), Action::Issue);
    }

    #[test]
    fn a_change_of_the_ca_updates_the_bundle_or_the_certificate() {
        let now = SystemTime::now();
        let (old, new) = (new_authority("old", now), new_authority("new", now));
        let data = secret_data(&old, "shop", 90, now);
        // During a rotation both CAs are trusted, and the old one still signs.
        let during_rotation = Authority {
            bundle: tls::bundle(&[&old.bundle, &new.bundle]),
            pair: old.pair,
        };
        assert_eq!(
            required_action(&data, &during_rotation, "shop", now, RENEW_BEFORE),
            Action::UpdateBundle
        );
        assert_eq!(
            required_action(&data, &new, "shop", now, RENEW_BEFORE),
            Action::Issue
        );
    }

    fn resource(kind: &str, name: &str, spec: &Value) -> Value {
        json!({
            "apiVersion": "mainstay.dev/v1alpha1", "kind": kind,
            "metadata": {"name": name, "namespace": "n", "uid": name}, "spec": spec,
        })
    }

    #[test]
    fn authentication_counts_only_while_it_is_enabled_and_stays_so() {
        let spec = |enabled| json!({"enabled": enabled, "rootSecret": {"name": "root"}});
        for (auth, enabled, is_enforced) in [
            (spec(true), true, true),
            (Value::Null, true, true),
            (Value::Null, false, false),
            (spec(true), false, false),
            (spec(false), true, false),
        ] {
            let cluster = resource("MainstayCluster", "db", &json!({"auth": auth}));
            let status = AuthStatus {
                enabled,
                revision: 1,
            };
            let found = is_auth_enforced(&serde_json::from_value(cluster).unwrap(), status);
            assert_eq!(found, is_enforced, "{auth} {enabled}");
        }
    }

    /// Reconciles the Secret of a user, and returns the data that was written.
    async fn written(authority: &Authority, old: Option<Data>, may_issue: bool) -> Option<Data> {
        let of_ca = Data::from([
            (BUNDLE.to_owned(), bytes(&authority.bundle)),
            (CERTIFICATE.to_owned(), bytes(&authority.pair.certificate)),
            (KEY.to_owned(), bytes(&authority.pair.key)),
        ]);
        let labels = json!({"app.kubernetes.io/managed-by": "mainstay-operator", "mainstay.dev/user": "shop"});
        let (client, requests) = fake_api::client(move |method, uri| match &old {
            _ if uri.path().ends_with("/db-ca") => (200, json!({"data": of_ca})),
            None if method == "GET" => fake_api::failure(404, "NotFound", ""),
            old => (200, json!({"metadata": {"labels": labels}, "data": old})),
        });
        let (cache, _writer) = reflector::store();
        let context = Arc::new(Context::with_client(client));
        let spec = json!({"cluster": "db", "whenDeleted": "Retain"});
        let reconciler = Reconciler::<MainstayUser> {
            controller: &ControllerContext::new(context, cache),
            object_name: &ObjectName {
                namespace: "n".to_owned(),
                name: "shop".to_owned(),
            },
            object: &serde_json::from_value(resource("MainstayUser", "shop", &spec)).unwrap(),
        };
        let wanted = Wanted {
            secret_name: "shop-tls",
            common_name: "shop",
            endpoints: None,
            may_issue,
        };
        let cluster = MainstayCluster::new("db", Default::default());
        let outcome = issue_if_needed(&reconciler, &cluster, &wanted).await;
        outcome.unwrap().unwrap();
        let change = requests.changes().pop()?;
        let body = change.splitn(3, ' ').last().unwrap();
        serde_json::from_str::<Secret>(body).unwrap().data
    }

    #[tokio::test]
    async fn a_certificate_is_neither_issued_nor_renewed_without_permission() {
        let now = SystemTime::now();
        let (authority, former) = (new_authority("a", now), new_authority("former", now));
        let expiring = secret_data(&authority, "shop", 5, now);
        for old in [None, Some(Data::new()), Some(expiring.clone())] {
            assert_eq!(written(&authority, old.clone(), false).await, None);
            let new = written(&authority, old, true).await.unwrap();
            assert!(expiry(&new) > expiry(&expiring));
        }
        // The client of an existing certificate must still trust the members.
        let old = secret_data(&former, "shop", 90, now);
        let new = written(&authority, Some(old.clone()), false).await.unwrap();
        assert_eq!(new[BUNDLE], bytes(&authority.bundle));
        assert_eq!(new[CERTIFICATE], old[CERTIFICATE]);
    }

    #[tokio::test]
    async fn a_client_trusts_the_new_issuer_after_a_change_of_the_tls_source() {
        // In Base64, as in a Secret.
        const OLD: &str = "b2xk";
        const NEW: &str = "bmV3";
        let (client, requests) = fake_api::client(|_, uri| {
            let is_of_operator = uri.path().ends_with("/db-operator-tls");
            let labels = json!({
                "app.kubernetes.io/managed-by": "mainstay-operator", "mainstay.dev/user": "shop",
            });
            let data = json!({"ca.crt": if is_of_operator { NEW } else { OLD }});
            (200, json!({"metadata": {"labels": labels}, "data": data}))
        });
        let (cache, _writer) = reflector::store();
        let context = Arc::new(Context::with_client(client));
        let controller = ControllerContext::<MainstayUser>::new(context, cache);
        let spec = json!({"cluster": "db", "certificate": {"secretName": "shop-tls"}});
        let user = resource("MainstayUser", "shop", &spec);
        let user: MainstayUser = serde_json::from_value(user).unwrap();
        let issuers =
            json!({"clientIssuer": {"name": "clients"}, "peerIssuer": {"name": "members"}});
        let spec = json!({"tls": {"source": "CertManager", "certManager": issuers}});
        let cluster = serde_json::from_value(resource("MainstayCluster", "db", &spec)).unwrap();
        let reconciler = Reconciler {
            controller: &controller,
            object_name: &ObjectName {
                namespace: "n".to_owned(),
                name: "shop".to_owned(),
            },
            object: &user,
        };
        let certificate = &Wanted {
            secret_name: "shop-tls",
            common_name: "shop",
            endpoints: None,
            may_issue: true,
        };
        let outcome = issue_if_needed(&reconciler, &cluster, certificate).await;
        assert_eq!(outcome.unwrap().unwrap_err().reason, reason::NO_AUTHORITY);
        let changes = requests.changes();
        assert_eq!(changes.len(), 1, "{changes:?}");
        assert!(changes[0].contains("/secrets/shop-tls") && changes[0].contains(NEW));
    }
}
