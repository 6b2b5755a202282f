//! The IP addresses of the node, its pods and its Services.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use serde::{Deserialize, Serialize};

pub const API_PORT: u16 = 6443;

/// The IP families of pods and Services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IpFamilies {
    Ipv4,
    Ipv6,
    /// Both families, with IPv4 as the primary one.
    DualStack,
}

/// The addresses of one IP family.
pub struct Addresses {
    /// The address of the API server, the kubelet and the name server.
    pub node: IpAddr,
    /// The address of this machine, as pods see it.
    pub machine: &'static str,
    /// The subnet of the node, this machine and the pods.
    pub subnet: &'static str,
    /// The first and the last address for pods.
    pub pods: (&'static str, &'static str),
    pub services: &'static str,
    /// The address of the Service `kubernetes`: the first one in `services`.
    pub first_service: &'static str,
    /// The destination of the default route.
    pub everywhere: &'static str,
}

pub const IPV4: Addresses = Addresses {
    node: IpAddr::V4(Ipv4Addr::new(10, 89, 0, 1)),
    machine: "10.89.0.254",
    subnet: "10.89.0.0/24",
    pods: ("10.89.0.10", "10.89.0.250"),
    services: "10.96.0.0/16",
    first_service: "10.96.0.1",
    everywhere: "0.0.0.0/0",
};

const IPV6: Addresses = Addresses {
    node: IpAddr::V6(Ipv6Addr::new(0xfd89, 0, 0, 0, 0, 0, 0, 1)),
    machine: "fd89::fe",
    subnet: "fd89::/64",
    pods: ("fd89::10", "fd89::f0"),
    services: "fd96::/112",
    first_service: "fd96::1",
    everywhere: "::/0",
};

impl IpFamilies {
    /// The addresses of each family. The primary family is the first.
    pub fn all(self) -> &'static [Addresses] {
        match self {
            Self::Ipv4 => &[IPV4],
            Self::Ipv6 => &[IPV6],
            Self::DualStack => &[IPV4, IPV6],
        }
    }

    /// The node's address in the primary family. The API server, the kubelet and the name server use it.
    pub fn node(self) -> IpAddr {
        self.all()[0].node
    }

    pub fn api_server(self) -> SocketAddr {
        SocketAddr::new(self.node(), API_PORT)
    }

    /// One value for each family, separated by commas, as the flags of Kubernetes expect them.
    pub fn list<T: ToString>(self, value: fn(&Addresses) -> T) -> String {
        let values = self.all().iter().map(|family| value(family).to_string());
        values.collect::<Vec<_>>().join(",")
    }
}
