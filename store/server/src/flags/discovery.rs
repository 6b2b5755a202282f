//! `--discovery-*`: how to find the initial cluster if `--initial-cluster` does not list it.

use std::path::PathBuf;

use mainstay_transport::ClientFiles;

use super::error::FlagError;
use super::name::{self, Name};
use super::urls;
use super::values::Values;
use crate::settings::{Discovery, Registry};

/// The discovery method, if one is set. A member with data does not use discovery. Its discovery flags are
/// still checked, as in etcd.
pub fn read(values: &Values, has_data: bool) -> Result<Option<Discovery>, FlagError> {
    let domain = values.text(name::DISCOVERY_SRV);
    let (endpoints, token) = (
        values.text(name::DISCOVERY_ENDPOINTS),
        values.text(name::DISCOVERY_TOKEN),
    );
    let methods = [
        values.is_set(name::INITIAL_CLUSTER) && !values.text(name::INITIAL_CLUSTER).is_empty(),
        !domain.is_empty(),
        !endpoints.is_empty(),
    ];
    if methods.iter().filter(|is_set| **is_set).count() > 1 {
        return Err(FlagError::new(
            "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \
             \"discovery-endpoints\" or \"discovery-srv\"",
        ));
    }
    if endpoints.is_empty() != token.is_empty() {
        return Err(FlagError::new(
            "both --discovery-token and --discovery-endpoints must be set",
        ));
    }
    if endpoints.split(',').any(|one| one.trim().is_empty()) && !endpoints.is_empty() {
        return Err(FlagError::new(
            "--discovery-endpoints must not contain empty endpoints",
        ));
    }
    if has_data {
        return Ok(None);
    }
    if !domain.is_empty() {
        return Ok(Some(Discovery::Srv {
            domain: domain.to_owned(),
            suffix: values.text(name::DISCOVERY_SRV_NAME).to_owned(),
        }));
    }
    if endpoints.is_empty() {
        return Ok(None);
    }
    if values.text(name::INITIAL_CLUSTER_STATE) == "existing" {
        return Err(FlagError::new(
            "discovery URL should not be set when joining existing initial cluster",
        ));
    }
    let tls = tls(values, endpoints)?;
    Ok(Some(Discovery::Registry(Registry {
        endpoints: parse_endpoints(endpoints, tls.is_some())?,
        tls,
        token: token.to_owned(),
        dial_timeout: values.duration(name::DISCOVERY_DIAL_TIMEOUT),
        request_timeout: values.duration(name::DISCOVERY_REQUEST_TIMEOUT),
        login: login(values)?,
    })))
}

/// The TLS settings for the discovery service; `None` without TLS. As in etcd, the scheme of the first endpoint decides
/// for all endpoints. Without a scheme, TLS is used if any TLS flag for discovery differs from its default.
fn tls(values: &Values, endpoints: &str) -> Result<Option<ClientFiles>, FlagError> {
    let file = |flag: Name| match values.text(flag) {
        "" => None,
        path => Some(PathBuf::from(path)),
    };
    let pair = match (file(name::DISCOVERY_CERT), file(name::DISCOVERY_KEY)) {
        (Some(cert), Some(key)) => Some((cert, key)),
        (None, None) => None,
        _ => {
            return Err(FlagError::new(
                "--discovery-cert and --discovery-key must be set together",
            ));
        }
    };
    let files = ClientFiles {
        trusted_ca: file(name::DISCOVERY_CACERT),
        pair,
        skip_verify: values.boolean(name::DISCOVERY_INSECURE_SKIP_TLS_VERIFY),
    };
    let has_tls_flags =
        files != ClientFiles::default() || !values.boolean(name::DISCOVERY_INSECURE_TRANSPORT);
    let endpoints = endpoints.trim_start();
    let uses_tls = match endpoints.starts_with("http://") {
        true => false,
        false => endpoints.starts_with("https://") || has_tls_flags,
    };
    Ok(uses_tls.then_some(files))
}

/// Parses the endpoints. Their scheme is optional, as in etcd.
fn parse_endpoints(flag_value: &str, uses_tls: bool) -> Result<Vec<String>, FlagError> {
    let scheme = if uses_tls { "https" } else { "http" };
    let endpoint = |endpoint: &str| {
        let endpoint = endpoint.trim();
        let without_scheme = ["http://", "https://"]
            .iter()
            .find_map(|scheme| endpoint.strip_prefix(scheme));
        let url = format!("{scheme}://{}", without_scheme.unwrap_or(endpoint));
        urls::check(&url).map_err(|reason| {
            FlagError::new(format!(
                "invalid value {flag_value:?} for flag -discovery-endpoints: {reason}"
            ))
        })?;
        Ok(url)
    };
    flag_value.split(',').map(endpoint).collect()
}

fn login(values: &Values) -> Result<Option<(String, String)>, FlagError> {
    let (user, password) = (
        values.text(name::DISCOVERY_USER),
        values.text(name::DISCOVERY_PASSWORD),
    );
    match (user.split_once(':'), password.is_empty()) {
        _ if user.is_empty() => Ok(None),
        (Some((name, password)), true) => Ok(Some((name.to_owned(), password.to_owned()))),
        (None, false) => Ok(Some((user.to_owned(), password.to_owned()))),
        _ => Err(FlagError::new(
            "--discovery-user needs one password: either user:password or --discovery-password",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::settings;
    use super::*;

    fn read_from(arguments: &[&str]) -> Result<Option<Discovery>, String> {
        settings(arguments, &[]).map(|settings| settings.discovery)
    }

    #[test]
    fn at_most_one_discovery_method_is_allowed() {
        assert_eq!(read_from(&[]), Ok(None));
        let both = [
            "--discovery-srv=a.example",
            "--initial-cluster=default=http://localhost:2380",
        ];
        assert!(read_from(&both).unwrap_err().contains("Choose one of"));
        let error = read_from(&["--discovery-token=t"]).unwrap_err();
        assert!(error.contains("must be set"), "{error}");
        let srv = read_from(&["--discovery-srv=a.example", "--discovery-srv-name=x"]);
        let (domain, suffix) = ("a.example".to_owned(), "x".to_owned());
        assert_eq!(srv, Ok(Some(Discovery::Srv { domain, suffix })));
    }

    #[test]
    fn a_registry_has_endpoints_and_an_optional_login() {
        let token = "--discovery-token=t";
        let read = |flag: &str| read_from(&[token, "--discovery-endpoints=a:1,http://b:2", flag]);
        let Ok(Some(Discovery::Registry(registry))) = read("--discovery-user=u:p") else {
            panic!("expected a registry");
        };
        assert_eq!(registry.endpoints, ["http://a:1", "http://b:2"]);
        assert_eq!(registry.login, Some(("u".to_owned(), "p".to_owned())));
        assert!(!format!("{registry:?}").contains("\"p\""));
        assert!(
            read("--discovery-user=u")
                .unwrap_err()
                .contains("one password")
        );
        let error = read_from(&[token, "--discovery-endpoints=a:1,"]).unwrap_err();
        assert!(error.contains("must not contain empty"), "{error}");
    }

    fn registry(endpoints: &str, flags: &[&str]) -> Registry {
        let endpoints = format!("--discovery-endpoints={endpoints}");
        let arguments = [&["--discovery-token=t", &endpoints], flags].concat();
        match read_from(&arguments) {
            Ok(Some(Discovery::Registry(registry))) => registry,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_first_endpoint_or_the_flags_decide_whether_tls_is_used() {
        let ca = "--discovery-cacert=/ca";
        for (endpoints, flags, uses_tls) in [
            ("a:1", &[][..], false),
            ("https://a:1", &[], true),
            ("a:1", &[ca], true),
            ("a:1", &["--discovery-insecure-transport=false"], true),
            ("a:1", &["--discovery-insecure-skip-tls-verify"], true),
            ("http://a:1", &[ca], false),
            ("https://a:1,http://b:2", &[], true),
            ("http://a:1,https://b:2", &[ca], false),
        ] {
            let found = registry(endpoints, flags);
            assert_eq!(found.tls.is_some(), uses_tls, "{endpoints} {flags:?}");
            let scheme = if uses_tls { "https://" } else { "http://" };
            for url in &found.endpoints {
                assert!(url.starts_with(scheme), "{url}");
            }
        }
    }

    #[test]
    fn a_certificate_needs_its_key() {
        let (cert, key) = ("--discovery-cert=/c", "--discovery-key=/k");
        let files = registry("a:1", &[cert, key, "--discovery-cacert=/ca"]).tls;
        let expected = ClientFiles {
            trusted_ca: Some("/ca".into()),
            pair: Some(("/c".into(), "/k".into())),
            skip_verify: false,
        };
        assert_eq!(files, Some(expected));
        let without_key = ["--discovery-token=t", "--discovery-endpoints=a:1", cert];
        let error = read_from(&without_key).unwrap_err();
        assert!(error.contains("must be set together"), "{error}");
    }
}
