//! The flags for TLS and logins.

use super::definition::Kind::{Bool, Text, Uint};
use super::definition::{Flag, flag};

#[rustfmt::skip]
pub const CLIENT_TLS: &[Flag] = &[
    flag("cert-file", "", Text, "FILE",
        "The certificate of the `https` listeners for clients. All TLS files are PEM, and are \
         read again when they change."),
    flag("key-file", "", Text, "FILE",
        "The key of `--cert-file`."),
    flag("trusted-ca-file", "", Text, "FILE",
        "The CAs that verify clients. If set, each client needs a certificate."),
    flag("client-cert-auth", "false", Bool, "",
        "Each client needs a certificate, whose common name is its user name. Needs \
         `--trusted-ca-file`."),
    flag("client-cert-allowed-cn", "", Text, "NAMES",
        "Accepts only client certificates that have one of these common names. etcd has this setting only in files. Not in etcd."),
    flag("client-cert-allowed-hostname", "", Text, "HOSTS",
        "Accepts only client certificates that have one of these host names."),
    flag("client-crl-file", "", Text, "FILE",
        "A list of revoked client certificates."),
    flag("client-cert-file", "", Text, "FILE",
        "The certificate for connections that the member opens as a client. If not set, \
         `--cert-file` is used."),
    flag("client-key-file", "", Text, "FILE",
        "The key of `--client-cert-file`."),
    flag("auto-tls", "false", Bool, "",
        "Creates a self-signed certificate for the client listeners. It encrypts, but clients \
         cannot verify it."),
];

#[rustfmt::skip]
pub const PEER_TLS: &[Flag] = &[
    flag("peer-cert-file", "", Text, "FILE",
        "The certificate of the `https` listeners for other members."),
    flag("peer-key-file", "", Text, "FILE",
        "The key of `--peer-cert-file`."),
    flag("peer-trusted-ca-file", "", Text, "FILE",
        "The CAs that verify other members. If set, each member needs a certificate."),
    flag("peer-client-cert-auth", "false", Bool, "",
        "Each member that connects needs a certificate. Needs `--peer-trusted-ca-file`."),
    flag("peer-cert-allowed-cn", "", Text, "NAMES",
        "Accepts only members whose certificate has one of these common names."),
    flag("peer-cert-allowed-hostname", "", Text, "HOSTS",
        "Accepts only members whose certificate has one of these host names."),
    flag("peer-skip-client-san-verification", "false", Bool, "",
        "Does not compare the address of a connecting member with its certificate. Needed behind \
         NAT or a proxy."),
    flag("peer-crl-file", "", Text, "FILE",
        "A list of revoked certificates of members."),
    flag("peer-client-cert-file", "", Text, "FILE",
        "The certificate for connections to other members. If not set, `--peer-cert-file` is \
         used."),
    flag("peer-client-key-file", "", Text, "FILE",
        "The key of `--peer-client-cert-file`."),
    flag("peer-auto-tls", "false", Bool, "",
        "Creates a self-signed certificate for the peer listeners. It encrypts, but members do \
         not verify each other."),
];

#[rustfmt::skip]
pub const TLS: &[Flag] = &[
    flag("tls-min-version", "TLS1.2", Text, "VERSION",
        "The oldest version of TLS: `TLS1.2` or `TLS1.3`."),
    flag("tls-max-version", "", Text, "VERSION",
        "The newest version of TLS: `TLS1.2` or `TLS1.3`. If not set, it is `TLS1.3`."),
    flag("cipher-suites", "", Text, "NAMES",
        "The cipher suites for TLS 1.2, by their IANA names. If not set, all secure ones are \
         used."),
    flag("tls-strict-cas", "", Text, "NAMES",
        "The common names of CAs, or `*` for all. Only rustls verifies their certificates, \
         without the fallback for unusual certificates that etcd accepts. Not in etcd."),
    flag("self-signed-cert-validity", "1", Uint, "YEARS",
        "How long the certificates of `--auto-tls` and `--peer-auto-tls` are valid."),
];

#[rustfmt::skip]
pub const LOGINS: &[Flag] = &[
    flag("auth-token", "simple", Text, "KIND",
        "`simple`, or signed tokens: `jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m`."),
    flag("auth-token-ttl", "300", Uint, "SECONDS",
        "How long a simple token stays valid after its last use."),
    flag("password-hash", "bcrypt", Text, "ALGORITHM",
        "The hash for new passwords: `bcrypt` or `argon2id`. etcd can verify only bcrypt. Not in \
         etcd."),
    flag("bcrypt-cost", "10", Uint, "COST",
        "The cost of bcrypt, from 4 to 31. Each step doubles the time of a login."),
    flag("max-store-password-cost", "12", Uint, "COST",
        "The highest cost of bcrypt that the clients of a store can use, or that of `--bcrypt-cost` \
         if it is higher. Each step also doubles the limit for Argon2. Not in etcd."),
    flag("auth-attempts-per-minute", "60", Uint, "COUNT",
        "The limit for failed logins of one user from one address. 0 means no limit. Not in etcd."),
];
