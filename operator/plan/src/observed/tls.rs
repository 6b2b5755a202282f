//! The CAs and certificates of a cluster, in its Secrets and in its members.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

/// The connections for which a CA issues certificates. Each plane has its own CA.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Plane {
    /// Clients to members.
    Client,
    /// Members to each other.
    Peer,
}

impl Plane {
    pub const ALL: [Plane; 2] = [Plane::Client, Plane::Peer];
}

/// A leaf certificate. Each one is in its own Secret, with its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Leaf {
    /// `<cluster>-server-tls`: members use it for connections from clients.
    Server,
    /// `<cluster>-peer-tls`: members use it for connections with each other.
    Peer,
    /// `<cluster>-client-tls`: for users and their programs.
    Client,
    /// `<cluster>-operator-tls`: the operator uses it as a client.
    Operator,
}

impl Leaf {
    pub const ALL: [Leaf; 4] = [Leaf::Server, Leaf::Peer, Leaf::Client, Leaf::Operator];

    pub fn plane(self) -> Plane {
        match self {
            Leaf::Peer => Plane::Peer,
            Leaf::Server | Leaf::Client | Leaf::Operator => Plane::Client,
        }
    }

    /// Whether members load this certificate. The other certificates are for clients.
    pub fn is_loaded_by_members(self) -> bool {
        matches!(self, Leaf::Server | Leaf::Peer)
    }
}

/// The certificates in Secrets, and those that the members have loaded. Fingerprints are SHA-256 in lower-case
/// hexadecimal.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TlsView {
    /// What is missing in Secrets that users or cert-manager must fill. Shown to users.
    pub missing: Option<String>,
    pub cas: BTreeMap<Plane, Authority>,
    /// Planes whose Secrets belong to something else. The operator does not write to these Secrets.
    pub foreign: BTreeSet<Plane>,
    /// The certificates that members, clients and the operator use.
    pub leaves: BTreeMap<Leaf, Certificate>,
    /// The certificates that cert-manager or users have issued. They are in separate Secrets, from which the operator copies
    /// them into the Secrets of `leaves`.
    pub issued: BTreeMap<Leaf, Certificate>,
    /// The certificates that members have loaded, by ordinal and plane. Pods that did not answer are missing.
    pub loaded: BTreeMap<u32, BTreeMap<Plane, LoadedCertificate>>,
}

/// The content of a CA Secret.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Authority {
    /// The CA that signs now (`tls.crt`).
    pub signing: CaCertificate,
    /// The next CA (`next.crt`). Only present during a rotation.
    pub next: Option<CaCertificate>,
    /// Fingerprints of the CAs in `ca.crt`. Each leaf Secret gets a copy of this bundle.
    pub bundle: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct CaCertificate {
    pub fingerprint: String,
    pub not_after: Timestamp,
}

/// The content of a leaf Secret.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Certificate {
    pub fingerprint: String,
    /// Fingerprint of the CA that signed it, directly or through intermediate CAs. Empty if that CA is not in
    /// the bundle.
    pub issuer: String,
    pub not_after: Timestamp,
    /// Fingerprints of the CAs in its `ca.crt`.
    pub bundle: BTreeSet<String>,
    /// Whether it lacks names that it must have.
    pub missing_names: bool,
    /// Whether one of those is in `tls.extraSANs`. The others can be names that no client uses, as after a change of `tls.source`.
    pub missing_extra_names: bool,
}

/// The certificate and the CAs that a member has loaded for one plane.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LoadedCertificate {
    pub fingerprint: String,
    pub bundle: BTreeSet<String>,
}
