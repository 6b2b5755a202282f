//! Certificates. TLS is always enabled. Clients and members have different CAs.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name_schema::NameSchema;

/// Certificates of the members and their clients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("(self.source == 'CertManager') == has(self.certManager)")
    .message("tls.certManager must be set if and only if tls.source is CertManager"))]
#[x_kube(validation = Rule::new("(self.source == 'Secrets') == has(self.secrets)")
    .message("tls.secrets must be set if and only if tls.source is Secrets"))]
#[x_kube(validation = Rule::new("self.renewBeforeDays * 2 <= self.certificateDays")
    .message("tls.renewBeforeDays must be at most half of tls.certificateDays"))]
#[serde(rename_all = "camelCase")]
pub struct TlsSpec {
    /// Who issues the certificates. Default: `Operator`.
    #[serde(default)]
    pub source: TlsSource,
    /// Issuers of cert-manager. Required with `source: CertManager`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert_manager: Option<CertManagerSpec>,
    /// Secrets that you provide and renew. Required with `source: Secrets`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secrets: Option<SecretsSpec>,
    /// Additional DNS names and IP addresses for the server certificates. Names with other characters than ASCII need
    /// their encoded form, such as `xn--bcher-kva.example`.
    #[serde(default, rename = "extraSANs", skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(length(min = 1, max = 253), regex(pattern = "^[0-9A-Za-z*:._-]+$"))
    )]
    pub extra_sans: Vec<String>,
    /// Validity of certificates in days: 2 to 3650. Default: 90.
    #[serde(default = "default_certificate_days")]
    #[schemars(range(min = 2, max = 3650))]
    pub certificate_days: u32,
    /// Validity of the operator's CAs in days: 30 to 36500. Default: 3650.
    #[serde(default = "default_ca_days")]
    #[schemars(range(min = 30, max = 36500))]
    pub ca_days: u32,
    /// Certificates are renewed this many days before they expire: 1 to 365, and at most half of `certificateDays`.
    /// Default: 30. For CAs the number of days is three times this value, but at most a third of `caDays`.
    #[serde(default = "default_renew_before")]
    #[schemars(range(min = 1, max = 365))]
    pub renew_before_days: u32,
}

/// Who issues the certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TlsSource {
    /// The operator, with its own CAs. It stores them in Secrets.
    #[default]
    Operator,
    /// cert-manager.
    CertManager,
    /// You provide the certificates in Secrets.
    Secrets,
}

/// Issuers of cert-manager. They must have different CAs, and no other cluster should use them. This is because every
/// certificate from the client CA with the common name `root` gives access to this cluster as the user `root`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.clientIssuer.name != self.peerIssuer.name || self.clientIssuer.kind != self.peerIssuer.kind || self.clientIssuer.group != self.peerIssuer.group")
    .message("tls.certManager.clientIssuer and peerIssuer must differ: a client certificate must not give access to the peer port"))]
#[serde(rename_all = "camelCase")]
pub struct CertManagerSpec {
    /// Issuer of the certificates of clients and of the client port.
    pub client_issuer: IssuerRef,
    /// Issuer of the certificates for connections between members.
    pub peer_issuer: IssuerRef,
}

/// An issuer of cert-manager.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.group != 'cert-manager.io' || self.kind in ['Issuer', 'ClusterIssuer']")
    .message("the kind of an issuer must be Issuer or ClusterIssuer; for an external issuer, also set its group"))]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Name of the issuer.
    #[schemars(with = "NameSchema")]
    pub name: String,
    /// `Issuer`, `ClusterIssuer`, or the kind of an external issuer, such as `AWSPCAClusterIssuer`. Default: `Issuer`.
    #[serde(default = "default_kind")]
    #[schemars(length(max = 63), regex(pattern = "^[A-Z][A-Za-z0-9]*$"))]
    pub kind: String,
    /// API group of the issuer. Default: `cert-manager.io`.
    #[serde(default = "default_group")]
    #[schemars(length(min = 1, max = 253))]
    pub group: String,
}

/// Secrets of type `kubernetes.io/tls` that also contain `ca.crt`. The CA of `server` should sign for this cluster
/// only. This is because every certificate from this CA with the common name `root` gives access as the user `root`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.server != self.peer && self.operator != self.peer")
    .message("tls.secrets.peer must differ from the other two Secrets: a client certificate must not give access to the peer port"))]
#[serde(rename_all = "camelCase")]
pub struct SecretsSpec {
    /// Secret with the certificate for the client port and with the CA that signs client certificates. The certificate
    /// must have the DNS names that your clients use, and those that the operator uses: `*.<cluster>-peer.<namespace>.svc`
    /// and `<cluster>-client.<namespace>.svc`.
    #[schemars(with = "NameSchema")]
    pub server: String,
    /// Secret with the certificate for connections between members. The certificate must have the DNS name
    /// `*.<cluster>-peer.<namespace>.svc`; on the peer port, members accept no certificate without this name.
    #[schemars(with = "NameSchema")]
    pub peer: String,
    /// Secret with the client certificate of the operator. Its common name must be `root`.
    #[schemars(with = "NameSchema")]
    pub operator: String,
}

fn default_certificate_days() -> u32 {
    90
}

fn default_ca_days() -> u32 {
    3650
}

fn default_renew_before() -> u32 {
    30
}

fn default_kind() -> String {
    "Issuer".to_owned()
}

fn default_group() -> String {
    "cert-manager.io".to_owned()
}

impl Default for TlsSpec {
    fn default() -> TlsSpec {
        TlsSpec {
            source: TlsSource::Operator,
            cert_manager: None,
            secrets: None,
            extra_sans: Vec::new(),
            certificate_days: default_certificate_days(),
            ca_days: default_ca_days(),
            renew_before_days: default_renew_before(),
        }
    }
}
