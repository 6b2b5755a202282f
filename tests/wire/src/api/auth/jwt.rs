use std::path::Path;

use anyhow::{Result, ensure};
use mainstay_proto::authpb::permission::Type;
use tokio::process::Command;

use super::fixture::{self, Fixture, compare_call, tokens};
use super::rpc;
use crate::operations::snapshot::Product;
use crate::support::command;
use crate::support::options::Options;

const RSA: &str = include_str!("../../../../../store/member/logins/testdata/rsa.pem");
const RSA_PUBLIC: &str = include_str!("../../../../../store/member/logins/testdata/rsa.pub.pem");

/// Each server accepts tokens that the other signed, until users or roles change.
pub async fn run(options: &Options) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("mainstay-jwt-").tempdir()?;
    let write = |name: &str, text: &str| -> Result<String> {
        let path = dir.path().join(name);
        std::fs::write(&path, text)?;
        Ok(path.display().to_string())
    };
    let private_key = write("rsa.pem", RSA)?;
    let public_key = write("rsa.pub.pem", RSA_PUBLIC)?;
    let secret = write("secret", "a secret of some length\n")?;
    for flag in [
        format!(
            "--auth-token=jwt,pub-key={public_key},priv-key={private_key},sign-method=RS256,ttl=10m"
        ),
        format!("--auth-token=jwt,priv-key={private_key},sign-method=PS512"),
        format!("--auth-token=jwt,priv-key={secret},sign-method=HS384"),
    ] {
        compare_signed_tokens(options, &flag).await?;
    }
    verify_only(options, &public_key, &private_key).await?;
    refuses_invalid_flags(options, dir.path()).await
}

async fn compare_signed_tokens(options: &Options, flag: &str) -> Result<()> {
    let fixtures = fixture::open_both(options, &[flag]).await?;
    let permissions = [(Type::Readwrite, "a", "c")];
    let own_tokens = fixture::add_user_to_both(&fixtures, "alice", &permissions).await?;
    let swapped_tokens = [own_tokens[1].clone(), own_tokens[0].clone()];
    ensure!(
        own_tokens[0].split('.').count() == 3,
        "not a JWT: {}",
        own_tokens[0]
    );
    for user_tokens in [&own_tokens, &swapped_tokens] {
        for (name, call) in [
            ("permitted key", rpc::put("a")),
            ("other key", rpc::put("x")),
            ("range", rpc::range("a", "c")),
            ("watch", rpc::watch("a", "c")),
            ("own user", fixture::user_get("alice")),
            ("user list", fixture::user_list()),
            ("status", fixture::status()),
        ] {
            compare_call(&fixtures, tokens(user_tokens), name, &call).await?;
        }
    }
    // After a change of users or roles, old tokens no longer allow access to keys. Other requests
    // still work.
    for fixture in &fixtures {
        let root = rpc::log_in(&fixture.channel, "root", fixture::ROOT_PASSWORD).await?;
        let add = fixture::role_add("more");
        fixture.expect_success(Some(&root), &add).await?;
    }
    let mut refusals = 0;
    for (name, call) in [
        ("put", rpc::put("a")),
        ("range", rpc::range("a", "")),
        ("watch", rpc::watch("a", "")),
        ("delete", rpc::delete("a", "")),
        ("grant", rpc::lease_grant(0)),
        ("own user", fixture::user_get("alice")),
        ("status", fixture::status()),
    ] {
        let result = compare_call(&fixtures, tokens(&own_tokens), name, &call).await?;
        refusals += usize::from(result.text().contains("revision of auth store is old"));
    }
    ensure!(refusals == 4, "{refusals} calls were refused, expected 4");
    let forged = own_tokens.clone().map(|token| format!("{token}x"));
    let result = compare_call(&fixtures, tokens(&forged), "forged", &rpc::range("a", "")).await?;
    ensure!(result.text().contains("invalid auth token"), "{result:?}");
    Ok(())
}

/// A member that has only the public key cannot log in users, but it accepts tokens that another
/// member signed.
async fn verify_only(options: &Options, public_key: &str, private_key: &str) -> Result<()> {
    let signer_flag = format!("--auth-token=jwt,priv-key={private_key},sign-method=RS256");
    let verifier_flag = format!("--auth-token=jwt,pub-key={public_key},sign-method=RS256");
    let signer = Fixture::open(&fixture::plan(options, Product::Mainstay, &[&signer_flag])).await?;
    let mut fixtures = Vec::new();
    for product in [Product::Etcd, Product::Mainstay] {
        let plan = fixture::plan(options, product, &[&verifier_flag]);
        let fixture = Fixture::without_users(&plan).await?;
        fixture.enable().await?;
        fixtures.push(fixture);
    }
    let log_in = rpc::authenticate("root", fixture::ROOT_PASSWORD);
    let result = [
        fixtures[0].call(None, &log_in).await?.result,
        fixtures[1].call(None, &log_in).await?.result,
    ];
    ensure!(result[0] == result[1], "{result:?}");
    for fixture in &fixtures {
        let list = fixture::user_list();
        fixture
            .expect_success(Some(&signer.root_token), &list)
            .await?;
    }
    Ok(())
}

/// Invalid flags cause one error line and exit code 2, and nothing is created.
async fn refuses_invalid_flags(options: &Options, dir: &Path) -> Result<()> {
    let data = dir.join("never.data");
    for flag in [
        "--auth-token=jwt",
        "--auth-token=jwt,sign-method=RS256,priv-key=/nonexistent",
        "--auth-token=token",
        "--bcrypt-cost=x",
        "--password-hash=md5",
    ] {
        let mut server = Command::new(options.subject());
        server.args([flag, &format!("--data-dir={}", data.display())]);
        let output = command::run(&mut server, "", command::LIMIT).await?;
        let is_refused = output.code() == Some(2) && output.stderr.lines().count() == 1;
        ensure!(is_refused && !data.exists(), "{flag}: {output:?}");
    }
    Ok(())
}
