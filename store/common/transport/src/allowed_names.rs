//! The names of `--peer-cert-allowed-cn` and similar flags. As in etcd, they hold whichever side has opened the connection.

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, ServerName};

use crate::certificate::Certificate;
use crate::error::Error;
use crate::host_name;
use crate::policy::TlsPolicy;

/// An empty list allows all.
#[derive(Debug, Default)]
pub(crate) struct AllowedNames {
    common_names: Vec<String>,
    hostnames: Vec<ServerName<'static>>,
}

impl AllowedNames {
    pub fn of(policy: &TlsPolicy) -> Result<AllowedNames, Error> {
        let parse = |name: &String| {
            ServerName::try_from(name.clone())
                .map_err(|_| Error::Verifier(format!("{name:?} is not a host name")))
        };
        Ok(AllowedNames {
            common_names: policy.allowed_cns.clone(),
            hostnames: policy
                .allowed_hostnames
                .iter()
                .map(parse)
                .collect::<Result<_, _>>()?,
        })
    }

    pub fn verify(&self, leaf: &CertificateDer<'_>) -> Result<(), CertificateError> {
        let has_common_name = self.common_names.is_empty()
            || Certificate::read(leaf)
                .and_then(|certificate| certificate.common_name)
                .is_some_and(|name| self.common_names.contains(&name));
        let has_hostname = self.hostnames.is_empty()
            || self
                .hostnames
                .iter()
                .any(|name| host_name::verify(leaf, name).is_ok());
        (has_common_name && has_hostname)
            .then_some(())
            .ok_or(CertificateError::ApplicationVerificationFailure)
    }
}
