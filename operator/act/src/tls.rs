//! Creates certificates: two CAs for each cluster, one for clients and one for members, and the certificates that
//! they sign.
//!
//! The planner decides when to create and when to drop a certificate.

mod bundle;
mod names;
mod requests;

pub use bundle::{CertificateInfo, bundle, is_signed_by, read_certificates};
pub use mainstay_transport::issue::{
    CertificateRequest, CertificateWithKey, Purpose, issue_leaf, new_ca,
};
pub use names::CertificateNames;
pub use requests::{
    ROOT, ca_common_name, ca_name_prefix, ca_secret, issued_secrets, leaf_secret, request,
    required_names,
};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Make(#[from] mainstay_transport::issue::Error),
    #[error("{0} contains no valid certificate")]
    Unreadable(String),
}

#[cfg(test)]
mod tests;
