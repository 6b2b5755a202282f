//! Certificates as people create them: with openssl and instructions from the internet.
//!
//! The recipes are in three tables: `CLIENTS`, `SERVERS` and `BUNDLES`. Each line of a table has a name
//! and shell commands. The commands create the certificate `$c.crt` and its key `$c.key`. `$c` is the name.

use std::path::Path;

use anyhow::Result;
use tokio::process::Command;

use crate::support::command;

/// A line of a table.
pub struct Recipe {
    pub name: &'static str,
    pub commands: &'static str,
}

/// Certificates that etcd accepts and the subject intentionally refuses, with the reason.
pub const STRICTER: &[(&str, &str)] = &[
    ("rsa-1024", "an RSA key needs 2048 bits"),
    (
        "empty",
        "no client could connect, so the server refuses to start",
    ),
];

/// Variables and functions for the commands, and the first certificates: the CA that signs most of
/// the others, a CA that is not trusted, and the certificate of the server.
///
/// `v1` and `v3` create a certificate of that X.509 version. Their arguments are the name of the
/// certificate, the name of its CA, its extensions (only `v3`), and options of openssl. `root` creates a
/// self-signed certificate without extensions. `self` creates one with openssl's usual extensions.
const SHELL_FUNCTIONS: &str = r#"
set -eu
SAN='subjectAltName=IP:127.0.0.1,DNS:localhost\n'
CA='basicConstraints=CA:TRUE\n'
request() { openssl req -new -newkey rsa:2048 -nodes -keyout $1.key -out $1.csr -subj "/CN=$1"; }
with_key() { n=$1; shift; openssl "$@" -out $n.key; openssl req -new -key $n.key -out $n.csr -subj "/CN=$n"; }
sign() { n=$1; ca=$2; shift 2; openssl x509 -req -in $n.csr -CA $ca.crt -CAkey $ca.key -CAcreateserial -days 30 -out $n.crt "$@"; }
sign_v3() { n=$1; ca=$2; printf "$3" > $n.ext; shift 3; sign $n $ca -extfile $n.ext "$@"; }
v1() { request $1; sign "$@"; }
v3() { request $1; sign_v3 "$@"; }
root() { request $1; n=$1; shift; openssl x509 -req -in $n.csr -signkey $n.key -out $n.crt "$@"; }
self() { n=$1; shift; openssl req -x509 -newkey rsa:2048 -nodes -keyout $n.key -out $n.crt -days 30 -subj "/CN=$n" "$@"; }
trust() { cat $1.crt >> bundle.crt; }
self ca; trust ca; self unknown-ca; v3 server ca $SAN
"#;

/// Certificates of clients. The server trusts `bundle.crt`.
pub const CLIENTS: &str = r#"
v1: v1 $c ca
v1-of-unknown-ca: v1 $c unknown-ca
v3: v3 $c ca 'extendedKeyUsage=clientAuth\n'
v3-of-unknown-ca: v3 $c unknown-ca $SAN
for-servers: v3 $c ca 'extendedKeyUsage=serverAuth\n'
for-any-use: v3 $c ca 'extendedKeyUsage=anyExtendedKeyUsage\n'
for-code: v3 $c ca 'extendedKeyUsage=codeSigning\n'
odd-usage: v3 $c ca 'keyUsage=critical,keyAgreement\n'
self-signed: self $c; trust $c
self-signed-v1: root $c; trust $c
self-signed-unknown: self $c
pinned: v3 $c unknown-ca 'basicConstraints=CA:FALSE\n'; trust $c
signed-by-pinned: v3 $c pinned $SAN
of-v1-root: root v1-root; trust v1-root; v1 $c v1-root
of-root-without-constraints: printf 'subjectKeyIdentifier=hash\n' > bare.ext; root bare -extfile bare.ext; trust bare; v3 $c bare $SAN
of-root-that-may-not-sign: self mute -addext keyUsage=digitalSignature; trust mute; v3 $c mute $SAN
of-expired-root: printf $CA > old.ext; root old-root -days -1 -extfile old.ext; trust old-root; v3 $c old-root $SAN
intermediate-sent: v3 middle ca $CA; v3 $c middle $SAN; cat middle.crt >> $c.crt
intermediate-missing: v3 $c middle $SAN
v1-of-intermediate: v1 $c middle; cat middle.crt >> $c.crt
intermediate-is-no-ca: v3 leaf ca $SAN; v3 $c leaf $SAN; cat leaf.crt >> $c.crt
intermediate-trusted: v3 trusted-middle unknown-ca $CA; trust trusted-middle; v3 $c trusted-middle $SAN
path-too-long: self short -addext basicConstraints=critical,CA:TRUE,pathlen:0; trust short; v3 below short $CA; v3 $c below $SAN; cat below.crt >> $c.crt
names-allowed: self narrow -addext 'nameConstraints=critical,permitted;DNS:example.com'; trust narrow; v3 $c narrow 'subjectAltName=DNS:a.example.com\n'
names-not-allowed: v3 $c narrow 'subjectAltName=DNS:example.org\n'
critical-unknown: v3 $c ca '1.2.3.4=critical,ASN1:UTF8String:x\n'
critical-policies: v3 $c ca 'certificatePolicies=critical,1.2.3.4\n'
long-serial: v1 $c ca -set_serial 0x7fffffffffffffffffffffffffffffffffffffffffffffffff
short-serial: v3 $c ca $SAN -set_serial 1
expired: v3 $c ca $SAN -days -1
expired-v1: v1 $c ca -days -1
sha1: v1 $c ca -sha1
sha512: v1 $c ca -sha512
signed-with-pss: v1 $c ca -sigopt rsa_padding_mode:pss
rsa-1024: with_key $c genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:1024; sign $c ca
rsa-4096: with_key $c genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:4096; sign $c ca
p256: with_key $c ecparam -name prime256v1 -genkey; sign $c ca
p384: with_key $c ecparam -name secp384r1 -genkey; sign $c ca
p521: with_key $c ecparam -name secp521r1 -genkey; sign $c ca
p521-v3: with_key $c ecparam -name secp521r1 -genkey; sign_v3 $c ca $SAN
of-p521-root: with_key p521-root ecparam -name secp521r1 -genkey; openssl req -x509 -key p521-root.key -subj /CN=p521-root -out p521-root.crt; trust p521-root; v3 $c p521-root $SAN
p224: with_key $c ecparam -name secp224r1 -genkey; sign $c ca
ed25519: with_key $c genpkey -algorithm ED25519; sign $c ca
"#;

/// Certificates of servers. The client trusts `bundle.crt`.
pub const SERVERS: &str = r#"
v3: v3 $c ca $SAN
without-names: v3 $c ca 'extendedKeyUsage=serverAuth\n'
v1: v1 $c ca
self-signed: self $c -addext subjectAltName=IP:127.0.0.1; trust $c
for-clients: v3 $c ca "${SAN}extendedKeyUsage=clientAuth\n"
expired: v3 $c ca $SAN -days -1
chain: v3 middle ca $CA; v3 $c middle $SAN; cat middle.crt >> $c.crt
chain-missing: v3 $c middle $SAN
rsa-pkcs1: v3 $c ca $SAN; openssl rsa -in $c.key -traditional -out new.key; mv new.key $c.key
rsa-4096: with_key $c genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:4096; sign_v3 $c ca $SAN
p384-sec1: with_key $c ecparam -name secp384r1 -genkey; sign_v3 $c ca $SAN
p521-pkcs8: with_key $c genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521; sign_v3 $c ca $SAN
ed25519: with_key $c genpkey -algorithm ED25519; sign_v3 $c ca $SAN
text-around: v3 $c ca $SAN; openssl x509 -text -in $c.crt -out new.crt; mv new.crt $c.crt
key-of-another: v3 $c ca $SAN; openssl genrsa -out $c.key 2048
"#;

/// Files for `--trusted-ca-file`. With each of them, a client uses a certificate signed by `ca`.
pub const BUNDLES: &str = r#"
one: cp ca.crt $c.crt
text-around: (echo 'Our authority:'; openssl x509 -text -in ca.crt; echo end) > $c.crt
line-ends-of-windows: sed 's/$/\r/' ca.crt > $c.crt
one-expired: printf $CA > old.ext; root old -days -1 -extfile old.ext; cat old.crt ca.crt > $c.crt
all-expired: cp old.crt $c.crt
broken-base64: (head -3 unknown-ca.crt; echo '!!!'; tail -3 unknown-ca.crt; cat ca.crt) > $c.crt
broken-der: (echo '-----BEGIN CERTIFICATE-----'; echo AAAA; echo '-----END CERTIFICATE-----'; cat ca.crt) > $c.crt
cut-off: (cat ca.crt; head -5 unknown-ca.crt) > $c.crt
twice: cat ca.crt ca.crt > $c.crt
empty: : > $c.crt
"#;

/// The lines of a table.
pub fn parse(table: &'static str) -> Vec<Recipe> {
    let recipe = |line: &'static str| {
        let (name, commands) = line.split_once(": ").expect("a name and commands");
        Recipe { name, commands }
    };
    table.trim().lines().map(recipe).collect()
}

/// Runs the commands of the recipes in `dir`.
pub async fn create(dir: &Path, recipes: &[Recipe]) -> Result<()> {
    let mut script = SHELL_FUNCTIONS.to_owned();
    for Recipe { name, commands } in recipes {
        script.push_str(&format!("c={name}\n{commands}\n"));
    }
    let mut shell = Command::new("sh");
    shell.args(["-c", &script]).current_dir(dir);
    command::output(&mut shell).await.map(drop)
}
