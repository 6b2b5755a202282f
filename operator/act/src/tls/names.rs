//! The DNS names and IP addresses in the certificates of a cluster.

use std::net::IpAddr;

/// The values from which the names are built.
#[derive(Clone, Debug)]
pub struct CertificateNames<'a> {
    pub cluster: &'a str,
    pub namespace: &'a str,
    /// DNS domain of the Kubernetes cluster, usually `cluster.local`.
    pub domain: &'a str,
}

impl CertificateNames<'_> {
    /// The names in the server certificate for clients: the Services for clients, the members behind the headless
    /// Service, localhost for commands in the pod, and the names from the spec.
    pub fn server(&self, extra_names: &[String]) -> Vec<String> {
        let mut names = Vec::new();
        for service in ["client", "leader"] {
            names.extend(self.service_names(&format!("{}-{service}", self.cluster)));
        }
        names.extend(self.members());
        names.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
        for name in extra_names {
            // A certificate stores an IP address as bytes, so its notation is lost. Use the notation that `read_certificates`
            // returns, so that these names can be compared with the names in an existing certificate.
            let address = name.parse::<IpAddr>().map(|address| address.to_string());
            let name = address.unwrap_or_else(|_| name.clone());
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// The names in the certificate for connections between members.
    pub fn peer(&self) -> Vec<String> {
        self.members()
    }

    /// Wildcards for all members behind the headless Service, so that one certificate fits clusters of any size.
    fn members(&self) -> Vec<String> {
        let service = format!("{}-peer", self.cluster);
        let names = self.service_names(&service);
        // Skip the shortest name: TLS libraries reject a wildcard with only one label after it.
        let longer_names = names.iter().skip(1);
        longer_names.map(|name| format!("*.{name}")).collect()
    }

    /// The DNS names of a Service, from the shortest to the complete one.
    fn service_names(&self, service: &str) -> Vec<String> {
        let (namespace, domain) = (self.namespace, self.domain);
        vec![
            service.to_owned(),
            format!("{service}.{namespace}"),
            format!("{service}.{namespace}.svc"),
            format!("{service}.{namespace}.svc.{domain}"),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_certificate_covers_services_and_members() {
        let certificate_names = CertificateNames {
            cluster: "a",
            namespace: "n",
            domain: "cluster.local",
        };
        let names = certificate_names.server(&["db.example.com".into(), "localhost".into()]);
        for name in [
            "a-client",
            "a-client.n.svc",
            "a-leader.n.svc.cluster.local",
            "*.a-peer.n.svc",
            "*.a-peer.n.svc.cluster.local",
            "::1",
            "db.example.com",
        ] {
            assert!(names.iter().any(|known| known == name), "{name}");
        }
        let localhosts = names.iter().filter(|name| *name == "localhost");
        assert_eq!(localhosts.count(), 1);
        assert!(
            certificate_names
                .peer()
                .iter()
                .all(|name| name.starts_with("*.a-peer"))
        );
    }
}
