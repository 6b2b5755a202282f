//! Checks that no page sends its reader to an address of this project. Nothing is published, so none exists.

use anyhow::Result;
use mainstay_tidy::tree;

/// Sites that host code, images or packages under the name of a project.
const HOSTS: &[&str] = &[
    "crates.io/crates",
    "docker.io",
    "docs.rs",
    "gcr.io",
    "ghcr.io",
    "github.com",
    "githubusercontent.com",
    "gitlab.com",
    "quay.io",
];
const PUBLIC_DOMAINS: &[&str] = &[".com", ".dev", ".io", ".net", ".org", ".rs", ".sh"];

#[test]
fn no_page_has_an_address_that_does_not_exist() -> Result<()> {
    let mut found = Vec::new();
    for page in tree::sources(".md")? {
        for (number, line) in (1..).zip(page.text.lines()) {
            if has_unpublished_address(line) {
                found.push(format!("{}:{number}: {line}", page.path));
            }
        }
    }
    assert!(
        found.is_empty(),
        "use a path in the clone, or a host below `.example`:\n{}",
        found.join("\n")
    );
    Ok(())
}

#[test]
fn addresses_of_the_project_differ_from_other_names() {
    for line in [
        "cargo install --git https://github.com/mainstay/mainstay",
        "git clone git@github.com:mainstay/mainstay.git",
        "image: ghcr.io/mainstay/mainstay:0.2.0",
        "helm repo add mainstay https://charts.mainstay.io",
        "[site](https://Mainstay.github.io/docs)",
    ] {
        assert!(has_unpublished_address(line), "{line}");
    }
    for line in [
        "apiVersion: mainstay.dev/v1alpha1",
        "https://github.com/etcd-io/etcd",
        "https://mainstay.example.com:2379 oci://registry.example/mainstay",
        "https://mainstay-0.mainstay.default.svc:2379",
    ] {
        assert!(!has_unpublished_address(line), "{line}");
    }
}

fn has_unpublished_address(line: &str) -> bool {
    let line = line.to_lowercase();
    let is_hosted = HOSTS.iter().any(|host| {
        line.contains(&format!("{host}/mainstay")) || line.contains(&format!("{host}:mainstay"))
    });
    is_hosted || line.split("://").skip(1).any(begins_with_our_domain)
}

fn begins_with_our_domain(url: &str) -> bool {
    let mut parts = url.split(|c: char| !c.is_alphanumeric() && !matches!(c, '.' | '-'));
    let host = parts.next().unwrap_or_default().trim_end_matches('.');
    let is_public = PUBLIC_DOMAINS.iter().any(|domain| host.ends_with(domain));
    is_public && host.contains("mainstay") && !host.contains(".example.")
}
