use std::path::Path;

use anyhow::{Result, ensure};
use mainstay_proto::authpb::permission::Type;
use serde_json::json;

use super::fixture::{self, Fixture};
use super::rpc;
use crate::operations::snapshot::Product;
use crate::support::cluster::stop;
use crate::support::options::Options;
use crate::support::plain_http;

/// Passwords that must not appear anywhere in the output or the files of the server.
const SECRETS: [&str; 3] = ["secret-of-alice-71", "secret-changed-72", "secret-wrong-73"];

/// Passwords and tokens must not appear in the member's files, log lines, metrics or error texts.
pub async fn run(options: &Options) -> Result<()> {
    let flags = ["--log-level=debug", "--metrics=extensive"];
    let mut fixture = Fixture::open(&fixture::plan(options, Product::Mainstay, &flags)).await?;
    let mut secrets: Vec<String> = SECRETS.iter().map(|word| (*word).to_owned()).collect();
    secrets.push(fixture::ROOT_PASSWORD.to_owned());
    // The part of a token after the dot is an index and not secret.
    let secret_part = |token: &str| token.split('.').next().unwrap_or_default().to_owned();
    secrets.push(secret_part(&fixture.root_token));
    fixture.add_user("alice", &[(Type::Read, "a", "b")]).await?;
    let change = fixture::change_password("alice", SECRETS[0]);
    fixture.call_as_root(&change).await?;
    let token = rpc::log_in(&fixture.channel, "alice", SECRETS[0]).await?;
    secrets.push(secret_part(&token));
    let range = rpc::range("a", "");
    fixture.expect_success(Some(&token), &range).await?;
    let change = fixture::change_password("alice", SECRETS[1]);
    fixture.call_as_root(&change).await?;
    secrets.push(fixture::PASSWORD.to_owned());
    let mut texts = String::new();
    for (token, call) in [
        (None, rpc::authenticate("alice", SECRETS[2])),
        (None, rpc::authenticate("nobody", SECRETS[2])),
        (Some(token.as_str()), rpc::range("a", "")),
        (Some("bad-secret-74.1"), rpc::range("a", "")),
    ] {
        texts.push_str(fixture.call(token, &call).await?.result.text());
    }
    secrets.push("bad-secret-74".to_owned());
    let endpoint = fixture.cluster.http_endpoint(0);
    for path in ["/metrics", "/debug/vars"] {
        texts.push_str(&plain_http::call(&endpoint, "GET", path).await?.body);
    }
    // The second password is a JSON array instead of a string.
    for password in [json!(SECRETS[2]), json!([SECRETS[2]])] {
        let body = json!({"name": "alice", "password": password}).to_string();
        let path = "/v3/auth/authenticate";
        texts.push_str(&plain_http::send(&endpoint, "POST", path, &body).await?.body);
    }
    // Stop the member, so that all data is written to disk.
    stop(&mut fixture.cluster.members[0]).await?;
    let find_secret = |text: &[u8]| {
        let is_in_text = |word: &&String| contains(text, word.as_bytes());
        secrets.iter().find(is_in_text).cloned()
    };
    let in_response = find_secret(texts.as_bytes());
    ensure!(in_response.is_none(), "a response contains a secret");
    let log = std::fs::read_to_string(&fixture.cluster.members[0].log)?;
    for line in log.lines() {
        let found = find_secret(line.as_bytes());
        ensure!(found.is_none(), "a log line contains a secret: {line}");
    }
    // The failed login is logged. User names are not secret.
    for text in ["wrong password", "alice"] {
        ensure!(log.contains(text), "the log does not contain {text:?}");
    }
    // Search the files for secrets. The search must find the user name `alice`, which proves that it works.
    let (mut files, mut files_with_alice) = (0, 0);
    search(&fixture.cluster.data_dir(0), &mut |path, bytes| {
        files += 1;
        files_with_alice += usize::from(contains(bytes, b"alice"));
        let found = find_secret(bytes);
        ensure!(found.is_none(), "{} contains {found:?}", path.display());
        Ok(())
    })?;
    ensure!(
        files > 5 && files_with_alice > 0,
        "searched only {files} files, and {files_with_alice} of them contain the name alice"
    );
    Ok(())
}

fn contains(text: &[u8], word: &[u8]) -> bool {
    text.windows(word.len()).any(|part| part == word)
}

fn search(dir: &Path, check: &mut impl FnMut(&Path, &[u8]) -> Result<()>) -> Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        match path.is_dir() {
            true => search(&path, check)?,
            false => check(&path, &without_padding(std::fs::read(&path)?))?,
        }
    }
    Ok(())
}

/// Removes the zeros at the end of a preallocated log segment.
fn without_padding(mut bytes: Vec<u8>) -> Vec<u8> {
    while bytes.last() == Some(&0) {
        bytes.pop();
    }
    bytes
}
