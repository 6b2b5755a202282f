//! `cargo xtask up --stores`: a certificate selects a store, so this cluster needs TLS and authentication. openssl and curl do
//! that work, because every task waits for the dependencies of this crate.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use mainstay_harness::command;
use xtask::setup;
use xtask::tools::Tool;

const ROOT: &str = "root";

/// The folder with the certificates.
pub struct Certificates(PathBuf);

impl Certificates {
    /// Makes the certificates of the CA, the members and root, unless they exist.
    pub fn open(folder: &Path) -> Result<Certificates> {
        setup::install_missing(&[Tool::Openssl, Tool::Curl])?;
        let certificates = Certificates(folder.join("certs"));
        fs::create_dir_all(&certificates.0)?;
        for name in ["ca", "member", ROOT] {
            certificates.issue(name)?;
        }
        Ok(certificates)
    }

    fn issue(&self, name: &str) -> Result<()> {
        if self.0.join(format!("{name}.crt")).exists() {
            return Ok(());
        }
        let mut line = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650 -subj /CN={name} -keyout {name}.key -out {name}.crt"
        );
        if name != "ca" {
            line.push_str(" -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1");
        }
        command::output(
            Command::new("openssl")
                .current_dir(&self.0)
                .args(line.split(' ')),
        )
        .map(drop)
    }

    fn file(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }

    pub fn member_flags(&self) -> Vec<String> {
        let flags = |prefix| {
            [
                format!("--{prefix}cert-file={}", self.file("member.crt")),
                format!("--{prefix}key-file={}", self.file("member.key")),
                format!("--{prefix}trusted-ca-file={}", self.file("ca.crt")),
                format!("--{prefix}client-cert-auth=true"),
            ]
        };
        ["", "peer-"].into_iter().flat_map(flags).collect()
    }

    /// curl, etcdctl and `mainstay` have the same flags.
    fn client_flags(&self, name: &str) -> [String; 6] {
        let [ca, cert, key] = [
            "ca.crt".to_owned(),
            format!("{name}.crt"),
            format!("{name}.key"),
        ]
        .map(|file| self.file(&file));
        [
            "--cacert".into(),
            ca,
            "--cert".into(),
            cert,
            "--key".into(),
            key,
        ]
    }

    /// Calls the JSON API in the first store. With authentication, the default store refuses certificates there.
    pub fn post(&self, endpoint: &str, path: &str, body: &str) -> Result<String> {
        self.post_as("store-1", endpoint, path, body)
    }

    fn post_as(&self, name: &str, endpoint: &str, path: &str, body: &str) -> Result<String> {
        let mut curl = Command::new("curl");
        curl.args([
            // Over HTTP/2, curl fails if a refusal arrives before it has sent the body.
            "--http1.1",
            "--silent",
            "--show-error",
            "--max-time",
            "10",
            "--noproxy",
            "*",
            "--data",
            body,
        ]);
        command::output(
            curl.args(self.client_flags(name))
                .arg(format!("https://{endpoint}/v3/{path}")),
        )
    }

    /// Enables authentication, and creates the stores `store-1` to `store-<count>`. Prints commands to try.
    pub fn create_stores(&self, program: &Path, endpoint: &str, count: u16) -> Result<()> {
        let ensure_done = |path: &str, body: &str| {
            let response = self.post_as(ROOT, endpoint, path, body)?;
            // The data may be that of an earlier run.
            ensure!(
                ["\"header\"", "exists", "CommonName"]
                    .iter()
                    .any(|text| response.contains(text)),
                "{path}: {response}"
            );
            Ok(())
        };
        ensure_done(
            "auth/user/add",
            r#"{"name":"root","options":{"no_password":true}}"#,
        )?;
        ensure_done("auth/user/grant", r#"{"user":"root","role":"root"}"#)?;
        ensure_done("auth/enable", "{}")?;
        let url = format!("https://{endpoint}");
        let store = |line: &str| {
            let mut command = Command::new(program);
            command
                .arg("store")
                .args(line.split(' '))
                .args(["--endpoints", &url]);
            command::output(command.args(self.client_flags(ROOT)))
        };
        let existing = store("list")?;
        for name in (1..=count).map(|number| format!("store-{number}")) {
            self.issue(&name)?;
            if !existing.contains(&format!("\n{name} ")) {
                store(&format!("create {name} --client={name}"))?;
            }
        }
        println!("{}\n", store("list")?);
        let flags = |name: &str| format!("--cacert ca.crt --cert {name}.crt --key {name}.key");
        println!(
            "to try; the certificate selects the store, also for etcdctl:\n  cd {}",
            self.0.display()
        );
        println!(
            r#"  curl {} {url}/v3/kv/put -d '{{"key":"Z3JlZXRpbmc=","value":"aGVsbG8="}}'"#,
            flags("store-1")
        );
        for name in (1..=count.min(2)).map(|number| format!("store-{number}")) {
            println!(
                r#"  curl {} {url}/v3/kv/range -d '{{"key":"Z3JlZXRpbmc="}}'"#,
                flags(&name)
            );
        }
        for line in [
            "store list",
            "usage",
            "store backup store-1 store-1.db",
            "store restore store-1 store-1.db --replace",
        ] {
            println!(
                "  {} {line} --endpoints {url} {}",
                program.display(),
                flags(ROOT)
            );
        }
        println!();
        Ok(())
    }
}
