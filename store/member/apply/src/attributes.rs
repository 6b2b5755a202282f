//! The name and the client URLs of a member.

/// What a member publishes about itself after it started.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Attributes {
    pub name: String,
    pub client_urls: Vec<String>,
}
