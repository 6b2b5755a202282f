//! TLS handshakes between two members with certificates of a test CA: which certificates are
//! accepted, why others are refused, and how changed files affect open connections.

mod authority;
mod certificates;
mod many_clients;
mod rotation;
mod strict;
