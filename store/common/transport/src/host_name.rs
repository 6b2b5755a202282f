//! Whether a certificate is for a host, by the rules of Go.

use rustls::Error;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;

use crate::certificate::Certificate;

/// webpki wants two labels after a wildcard. Go also accepts `*.etcd`, which covers the short names of pods.
pub(crate) fn verify(certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
    verify_server_name(&ParsedCertificate::try_from(certificate)?, host).or_else(|error| {
        let read = Certificate::read(certificate);
        match (host, read) {
            (ServerName::DnsName(host), Some(read)) if read.has_wildcard_for(host.as_ref()) => {
                Ok(())
            }
            _ => Err(error),
        }
    })
}

impl Certificate {
    /// Whether one of its names is a wildcard, such as `*.example`, that covers the host.
    pub fn has_wildcard_for(&self, host: &str) -> bool {
        self.dns_names.iter().any(|name| covers(name, host))
    }
}

fn covers(wildcard: &str, host: &str) -> bool {
    let domain = host.trim_end_matches('.').split_once('.');
    wildcard
        .strip_prefix("*.")
        .zip(domain)
        .is_some_and(|(allowed, (_, domain))| allowed.eq_ignore_ascii_case(domain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_exactly_one_label() {
        for host in ["m1.etcd", "M1.Etcd", "m1.etcd."] {
            assert!(covers("*.etcd", host), "{host}");
        }
        for host in ["etcd", "a.m1.etcd", "m1.etcd.svc", "m1.my-etcd"] {
            assert!(!covers("*.etcd", host), "{host}");
        }
        assert!(!covers("*.", "m1."));
        assert!(!covers("m*.etcd", "m1.etcd"));
    }
}
