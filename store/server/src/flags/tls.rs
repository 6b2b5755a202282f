//! The TLS flags for clients and for peers.

use std::path::PathBuf;

use mainstay_transport::{
    HostUrl, MemberTlsFiles, TlsPolicy, TlsVersion, is_local_url, supports_cipher_suite,
};

use super::error::FlagError;
use super::name::{self, Name};
use super::urls::is_tls;
use super::values::{Values, items};
use crate::settings::{ListenUrl, TlsCertificate, TlsSettings};

/// The names of the flags, which differ for clients and peers.
pub struct FlagNames {
    pub cert: Name,
    key: Name,
    client_cert: Name,
    client_key: Name,
    pub trusted_ca: Name,
    crl: Name,
    cert_auth: Name<bool>,
    allowed_cn: Name,
    allowed_hostname: Name,
    pub auto: Name<bool>,
    listen: Name,
    advertise: Name,
}

pub const CLIENT: FlagNames = FlagNames {
    cert: name::CERT_FILE,
    key: name::KEY_FILE,
    client_cert: name::CLIENT_CERT_FILE,
    client_key: name::CLIENT_KEY_FILE,
    trusted_ca: name::TRUSTED_CA_FILE,
    crl: name::CLIENT_CRL_FILE,
    cert_auth: name::CLIENT_CERT_AUTH,
    allowed_cn: name::CLIENT_CERT_ALLOWED_CN,
    allowed_hostname: name::CLIENT_CERT_ALLOWED_HOSTNAME,
    auto: name::AUTO_TLS,
    listen: name::LISTEN_CLIENT_URLS,
    advertise: name::ADVERTISE_CLIENT_URLS,
};

pub const PEER: FlagNames = FlagNames {
    cert: name::PEER_CERT_FILE,
    key: name::PEER_KEY_FILE,
    client_cert: name::PEER_CLIENT_CERT_FILE,
    client_key: name::PEER_CLIENT_KEY_FILE,
    trusted_ca: name::PEER_TRUSTED_CA_FILE,
    crl: name::PEER_CRL_FILE,
    cert_auth: name::PEER_CLIENT_CERT_AUTH,
    allowed_cn: name::PEER_CERT_ALLOWED_CN,
    allowed_hostname: name::PEER_CERT_ALLOWED_HOSTNAME,
    auto: name::PEER_AUTO_TLS,
    listen: name::LISTEN_PEER_URLS,
    advertise: name::INITIAL_ADVERTISE_PEER_URLS,
};

/// The protocols that client listeners offer in the TLS handshake (ALPN).
const CLIENT_ALPN: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// TLS versions and cipher suites, for clients and peers.
pub struct Protocol {
    min_version: TlsVersion,
    max_version: TlsVersion,
    cipher_suites: Vec<String>,
}

/// Reads the flags for TLS versions and cipher suites. They are checked even if no URL is https, as in etcd.
pub fn protocol(values: &mut Values) -> Result<Protocol, FlagError> {
    let min_version = version(values, name::TLS_MIN_VERSION)?.unwrap_or(TlsVersion::Tls12);
    let max_version = version(values, name::TLS_MAX_VERSION)?.unwrap_or(TlsVersion::Tls13);
    if min_version > max_version {
        return Err(FlagError::new(
            "--tls-min-version must not be above --tls-max-version",
        ));
    }
    let cipher_suites = names(values, name::CIPHER_SUITES);
    if min_version == TlsVersion::Tls13 && !cipher_suites.is_empty() {
        return Err(FlagError::new(
            "--cipher-suites cannot be configured when only TLS1.3 is enabled",
        ));
    }
    let unknown = cipher_suites
        .iter()
        .find(|name| supports_cipher_suite(name).is_none());
    if let Some(name) = unknown {
        return Err(FlagError::new(format!(
            "--cipher-suites: unexpected TLS cipher suite {name:?}"
        )));
    }
    let is_supported = |name: &&String| supports_cipher_suite(name) == Some(true);
    let (supported, disabled): (Vec<_>, Vec<_>) = cipher_suites.iter().partition(is_supported);
    if !disabled.is_empty() {
        let still_enabled = match (supported.is_empty(), max_version) {
            (false, _) => "the others are enabled",
            (true, TlsVersion::Tls13) => "only TLS 1.3 is enabled",
            (true, TlsVersion::Tls12) => {
                return Err(FlagError::new(
                    "--cipher-suites: all of them are insecure and disabled; add TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 \
                     or TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                ));
            }
        };
        values.warnings.push(format!(
            "--cipher-suites: {disabled:?} are insecure and disabled; {still_enabled}"
        ));
    }
    Ok(Protocol {
        min_version,
        max_version,
        cipher_suites,
    })
}

/// TLS settings for clients. `urls` are the listeners that serve keys.
pub fn client(
    values: &mut Values,
    protocol: &Protocol,
    urls: &[ListenUrl],
    metrics_urls: &[ListenUrl],
) -> Result<Option<TlsSettings>, FlagError> {
    check_in_effect(
        values,
        &CLIENT,
        urls,
        metrics_urls.iter().any(|url| url.tls),
    )?;
    let Some(mut settings) = tls_settings(values, &CLIENT, protocol, &[urls, metrics_urls])? else {
        return Ok(None);
    };
    settings.policy.alpn = CLIENT_ALPN.map(<[u8]>::to_vec).to_vec();
    Ok(Some(settings))
}

/// TLS settings for peers.
pub fn peer(
    values: &mut Values,
    protocol: &Protocol,
    urls: &[ListenUrl],
    has_data: bool,
) -> Result<Option<TlsSettings>, FlagError> {
    // The members of a running cluster get their certificates before the first one changes its URL. A member with the default
    // URL has no peers.
    let may_dial = has_data || !values.is_set(PEER.listen) || lists_tls_peer(values);
    check_in_effect(values, &PEER, urls, may_dial)?;
    let Some(mut settings) = tls_settings(values, &PEER, protocol, &[urls])? else {
        return Ok(None);
    };
    if !urls.iter().any(|url| url.tls) {
        let warning = "the peer certificates are used only to connect to other members: --listen-peer-urls has no https URL";
        values.warnings.push(warning.to_owned());
    }
    settings.policy.verify_source = !values.boolean(name::PEER_SKIP_CLIENT_SAN_VERIFICATION);
    Ok(Some(settings))
}

/// Whether a member of a new cluster may have an `https` peer URL.
fn lists_tls_peer(values: &Values) -> bool {
    let listed = items(values.text(name::INITIAL_CLUSTER))
        .filter_map(|member| Some(member.split_once('=')?.1));
    let mut known = listed.chain(items(values.text(PEER.advertise)));
    let discovers = [name::DISCOVERY_SRV, name::DISCOVERY_ENDPOINTS]
        .iter()
        .any(|flag| !values.text(*flag).is_empty());
    discovers || known.any(is_tls)
}

/// Whether the member listens only on this machine, and advertises another port.
fn is_behind_proxy(values: &Values, flags: &FlagNames) -> bool {
    let urls = |flag: Name| items(values.text(flag));
    let ports = |flag: Name| urls(flag).filter_map(|url| HostUrl::parse(url).ok()?.port);
    let is_advertised = |port: u16| ports(flags.advertise).any(|other| other == port);
    urls(flags.listen).all(is_local_url) && !ports(flags.listen).any(is_advertised)
}

/// Refuses TLS settings that protect none of `urls`. The files may still have another use: for metrics, or for connections
/// to other members. That is no excuse if the member advertises `https` without a proxy.
fn check_in_effect(
    values: &Values,
    flags: &FlagNames,
    urls: &[ListenUrl],
    has_other_use: bool,
) -> Result<(), FlagError> {
    let has_tls = |flag: Name| items(values.text(flag)).any(is_tls);
    let breaks_promise =
        has_tls(flags.advertise) && !has_tls(flags.listen) && !is_behind_proxy(values, flags);
    let is_plain = breaks_promise || !urls.iter().any(|url| url.tls);
    let is_on = |flag: Name<bool>| values.boolean(flag).then(|| flag.flag());
    let is_given = |flag: Name| (!values.text(flag).is_empty()).then(|| flag.flag());
    let demand = is_on(flags.cert_auth)
        .or(is_given(flags.allowed_cn))
        .or(is_given(flags.allowed_hostname));
    let files = [flags.trusted_ca, flags.crl, flags.cert, flags.key];
    let file = files.into_iter().find_map(is_given).or(is_on(flags.auto));
    match demand.or(file.filter(|_| breaks_promise || !has_other_use)) {
        Some(flag) if is_plain => Err(FlagError::new(format!(
            "--{flag} protects nothing, because no URL of --{} begins with https://; change or add a URL, or remove the TLS settings",
            flags.listen
        ))),
        _ => Ok(()),
    }
}

/// Reads the TLS settings from the flags with these names.
fn tls_settings(
    values: &mut Values,
    flags: &FlagNames,
    protocol: &Protocol,
    urls: &[&[ListenUrl]],
) -> Result<Option<TlsSettings>, FlagError> {
    let mut https_urls = urls
        .iter()
        .flat_map(|urls| urls.iter())
        .filter(|url| url.tls);
    let first_https_url = https_urls.next();
    let certificate = certificate(values, flags)?;
    let Some(certificate) = certificate else {
        return match first_https_url {
            Some(url) => Err(FlagError::new(format!(
                "TLS key/cert (--{}, --{}) must be provided for url {} with HTTPS scheme",
                flags.cert, flags.key, url.address
            ))),
            None => Ok(None),
        };
    };
    let policy = policy(values, flags, protocol, &certificate)?;
    Ok(Some(TlsSettings {
        certificate,
        policy,
    }))
}

fn certificate(
    values: &mut Values,
    flags: &FlagNames,
) -> Result<Option<TlsCertificate>, FlagError> {
    let (cert, key) = (path(values, flags.cert), path(values, flags.key));
    let automatic = values.boolean(flags.auto);
    match (cert, key) {
        (Some(cert), Some(key)) => {
            if automatic {
                let warning = format!("--{} is ignored because certificates are set", flags.auto);
                values.warnings.push(warning);
            }
            let client_cert = path(values, flags.client_cert);
            let client_key = path(values, flags.client_key);
            if client_cert.is_some() != client_key.is_some() {
                return Err(incomplete_pair(flags.client_cert, flags.client_key));
            }
            Ok(Some(TlsCertificate::Files(MemberTlsFiles {
                cert,
                key,
                client_cert,
                client_key,
                trusted_ca: path(values, flags.trusted_ca),
                crl: path(values, flags.crl),
            })))
        }
        (None, None) if automatic && path(values, flags.trusted_ca).is_some() => {
            Err(FlagError::new(format!(
                "--{} needs --{} and --{}: with --{}, no certificate is verified",
                flags.trusted_ca, flags.cert, flags.key, flags.auto
            )))
        }
        (None, None) if automatic => {
            let years = values.at_most(name::SELF_SIGNED_CERT_VALIDITY, YEARS_MAX);
            if years == 0 {
                return Err(FlagError::new(format!(
                    "--self-signed-cert-validity must be from 1 to {YEARS_MAX} years"
                )));
            }
            Ok(Some(TlsCertificate::SelfSigned { years }))
        }
        (None, None) => Ok(None),
        _ => Err(incomplete_pair(flags.cert, flags.key)),
    }
}

/// Largest `--self-signed-cert-validity`. A certificate has only four digits for the year of its expiry date.
const YEARS_MAX: u32 = 1000;

fn incomplete_pair(cert: Name, key: Name) -> FlagError {
    FlagError::new(format!("--{cert} and --{key} must both be present"))
}

fn policy(
    values: &Values,
    flags: &FlagNames,
    protocol: &Protocol,
    certificate: &TlsCertificate,
) -> Result<TlsPolicy, FlagError> {
    let client_cert_auth = values.boolean(flags.cert_auth);
    let allowed_cns = names(values, flags.allowed_cn);
    let allowed_hostnames = names(values, flags.allowed_hostname);
    let has_ca = matches!(certificate, TlsCertificate::Files(files) if files.trusted_ca.is_some());
    for (flag, is_set) in [
        (flags.cert_auth.flag(), client_cert_auth),
        (flags.crl.flag(), path(values, flags.crl).is_some()),
        (flags.allowed_hostname.flag(), !allowed_hostnames.is_empty()),
        (flags.allowed_cn.flag(), !allowed_cns.is_empty()),
    ] {
        if is_set && !has_ca {
            return Err(FlagError::new(format!(
                "--{flag} needs --{} to verify certificates",
                flags.trusted_ca
            )));
        }
    }
    if !allowed_cns.is_empty() && !allowed_hostnames.is_empty() {
        return Err(FlagError::new(format!(
            "--{} and --{} are mutually exclusive",
            flags.allowed_cn, flags.allowed_hostname
        )));
    }
    Ok(TlsPolicy {
        client_cert_auth,
        allowed_cns,
        allowed_hostnames,
        min_version: protocol.min_version,
        max_version: protocol.max_version,
        cipher_suites: protocol.cipher_suites.clone(),
        strict_cas: names(values, name::TLS_STRICT_CAS),
        trust_any_server: matches!(certificate, TlsCertificate::SelfSigned { .. }),
        ..TlsPolicy::default()
    })
}

fn version(values: &Values, flag: Name) -> Result<Option<TlsVersion>, FlagError> {
    match values.text(flag) {
        "" => Ok(None),
        "TLS1.2" => Ok(Some(TlsVersion::Tls12)),
        "TLS1.3" => Ok(Some(TlsVersion::Tls13)),
        other => Err(FlagError::new(format!(
            "invalid value {other:?} for flag -{flag}: must be TLS1.2 or TLS1.3"
        ))),
    }
}

fn path(values: &Values, flag: Name) -> Option<PathBuf> {
    Some(values.text(flag))
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
}

fn names(values: &Values, flag: Name) -> Vec<String> {
    items(values.text(flag)).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::settings as read;
    use super::*;

    const URLS: [&str; 2] = [
        "--listen-client-urls=https://127.0.0.1:1",
        "--advertise-client-urls=https://127.0.0.1:1",
    ];

    fn client_with(flags: &[&str]) -> Result<Option<TlsSettings>, String> {
        let all: Vec<&str> = URLS.iter().chain(flags).copied().collect();
        read(&all, &[]).map(|settings| settings.client_tls)
    }

    fn policy_with(flags: &[&str]) -> TlsPolicy {
        let pair = ["--cert-file=c", "--key-file=k"];
        let all: Vec<&str> = pair.iter().chain(flags).copied().collect();
        client_with(&all).unwrap().unwrap().policy
    }

    #[test]
    fn https_needs_a_certificate_with_its_key() {
        assert!(client_with(&[]).unwrap_err().contains("with HTTPS scheme"));
        let error = client_with(&["--cert-file=c"]).unwrap_err();
        assert_eq!(error, "--cert-file and --key-file must both be present");
        let auth = client_with(&["--cert-file=c", "--key-file=k", "--client-cert-auth"]);
        assert!(auth.unwrap_err().contains("--trusted-ca-file"));
    }

    #[test]
    fn versions_suites_and_names_are_read() {
        let policy = policy_with(&[
            "--trusted-ca-file=ca",
            "--tls-min-version=TLS1.3",
            "--client-cert-allowed-hostname=a,b",
            "--tls-strict-cas=our CA *,other",
        ]);
        assert_eq!(policy.strict_cas, ["our CA *", "other"]);
        assert_eq!(policy.min_version, TlsVersion::Tls13);
        assert_eq!(policy.allowed_hostnames, ["a", "b"]);
        assert_eq!(policy.alpn.len(), 2);
        let error_of = |flag| client_with(&["--cert-file=c", "--key-file=k", flag]).unwrap_err();
        assert!(error_of("--tls-min-version=TLS1.0").contains("must be TLS1.2 or TLS1.3"));
        assert!(error_of("--cipher-suites=TLS_NULL").contains("TLS_NULL"));
    }

    #[test]
    fn the_suites_of_the_cis_benchmark_are_accepted_with_a_warning() {
        let cis = "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,\
            TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_256_GCM_SHA384,\
            TLS_RSA_WITH_AES_128_GCM_SHA256";
        let settings = read(&[cis], &[]).unwrap();
        let is_warning = |line: &String| line.contains("TLS_RSA_WITH_AES_256_GCM_SHA384");
        assert_eq!(
            settings
                .log
                .warnings
                .iter()
                .filter(|line| is_warning(line))
                .count(),
            1
        );
        assert_eq!(policy_with(&[cis]).cipher_suites.len(), 4);
        // The flags are checked without TLS too, as in etcd.
        for (flags, reason) in [
            (
                &["--cipher-suites=TLS_NULL"][..],
                "unexpected TLS cipher suite",
            ),
            (&["--tls-max-version=TLS1.1"], "must be TLS1.2 or TLS1.3"),
            (
                &["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
                "must not be above",
            ),
            (&["--tls-min-version=TLS1.3", cis], "only TLS1.3 is enabled"),
            (
                &[
                    "--tls-max-version=TLS1.2",
                    "--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA",
                ],
                "all of them are insecure and disabled",
            ),
        ] {
            let error = read(flags, &[]).unwrap_err();
            assert!(error.contains(reason), "{flags:?}: {error}");
        }
    }

    #[test]
    fn peer_flags_are_read() {
        let flags = [
            "--listen-peer-urls=https://127.0.0.1:2",
            "--initial-advertise-peer-urls=https://127.0.0.1:2",
            "--peer-auto-tls",
        ];
        let settings = read(&flags, &[]).unwrap();
        let tls = settings.peer_tls.unwrap();
        assert!(tls.policy.trust_any_server && tls.policy.verify_source);
        assert!(matches!(
            tls.certificate,
            TlsCertificate::SelfSigned { years: 1 }
        ));
    }
}
