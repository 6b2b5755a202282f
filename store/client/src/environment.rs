//! Configures a client from environment variables, so that a program runs unchanged on a developer's
//! machine and in a pod.

use std::ffi::OsString;

use mainstay_transport::ClientFiles;

use crate::client::{Builder, Client};
use crate::error::Error;

/// The default of etcd's tools.
const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

const ENDPOINTS: &str = "MAINSTAY_ENDPOINTS";
const CACERT: &str = "MAINSTAY_CACERT";
const CERT: &str = "MAINSTAY_CERT";
const KEY: &str = "MAINSTAY_KEY";
const USER: &str = "MAINSTAY_USER";
const PASSWORD: &str = "MAINSTAY_PASSWORD";

impl Client {
    /// Creates a client from environment variables: see [`Builder::from_env`].
    ///
    /// # Errors
    /// Those of [`Builder::from_env`] and [`Builder::build`].
    pub fn from_env() -> Result<Client, Error> {
        Builder::from_env()?.build()
    }
}

impl Builder {
    /// Reads the settings from environment variables. The defaults are those of etcdctl.
    ///
    /// | variable | meaning | default |
    /// |---|---|---|
    /// | `MAINSTAY_ENDPOINTS` | members as in [`Builder::endpoint`], separated by commas | `127.0.0.1:2379` |
    /// | `MAINSTAY_CACERT` | file with the trusted CAs | the CAs of the system |
    /// | `MAINSTAY_CERT`, `MAINSTAY_KEY` | files with the client certificate and its key | no client certificate |
    /// | `MAINSTAY_USER` | a user name, or `name:password` | no user |
    /// | `MAINSTAY_PASSWORD` | the password of the user | the password in `MAINSTAY_USER` |
    ///
    /// These variables have the same meaning as etcdctl's variables with the prefix `ETCDCTL_`. An empty
    /// variable counts as unset.
    ///
    /// # Errors
    /// [`Error::Setting`] if a variable is not Unicode or needs another variable that is not set. The
    /// error contains the name of the variable, never its value.
    pub fn from_env() -> Result<Builder, Error> {
        let settings = Settings::from_variables(|name| std::env::var_os(name))?;
        let mut builder = Client::builder().endpoints(settings.endpoints);
        if let Some(files) = settings.files {
            builder = builder.tls(files);
        }
        Ok(match settings.user {
            Some((name, password)) => builder.user(name, password),
            None => builder,
        })
    }
}

/// The settings from the variables.
struct Settings {
    endpoints: Vec<String>,
    files: Option<ClientFiles>,
    user: Option<(String, String)>,
}

impl Settings {
    fn from_variables(read: impl Fn(&str) -> Option<OsString>) -> Result<Settings, Error> {
        let read = |name| read(name).filter(|value| !value.is_empty());
        let text = |name: &'static str| {
            let value = read(name).map(OsString::into_string).transpose();
            value.map_err(|_| invalid(name, "it is not Unicode".to_owned()))
        };
        let endpoints = text(ENDPOINTS)?.unwrap_or_else(|| DEFAULT_ENDPOINT.to_owned());
        let endpoints = endpoints.split(',').map(str::trim);
        let endpoints = endpoints.filter(|endpoint| !endpoint.is_empty());
        let files = ClientFiles {
            trusted_ca: read(CACERT).map(Into::into),
            pair: match (read(CERT), read(KEY)) {
                (Some(certificate), Some(key)) => Some((certificate.into(), key.into())),
                (Some(_), None) => return Err(needs_variable(CERT, KEY)),
                (None, Some(_)) => return Err(needs_variable(KEY, CERT)),
                (None, None) => None,
            },
            skip_verify: false,
        };
        let user = match (text(USER)?, text(PASSWORD)?) {
            (Some(name), Some(password)) => Some((name, password)),
            (Some(name_and_password), None) => {
                let split = name_and_password.split_once(':');
                let (name, password) = split.ok_or_else(|| needs_variable(USER, PASSWORD))?;
                Some((name.to_owned(), password.to_owned()))
            }
            (None, Some(_)) => return Err(needs_variable(PASSWORD, USER)),
            (None, None) => None,
        };
        Ok(Settings {
            endpoints: endpoints.map(str::to_owned).collect(),
            // `Some` if a CA or a client certificate is set. Endpoints without a scheme then use TLS.
            files: (files != ClientFiles::default()).then_some(files),
            user,
        })
    }
}

fn needs_variable(name: &str, other: &str) -> Error {
    invalid(name, format!("it needs {other}, which is not set"))
}

/// The error contains only the name, because the value may be a password.
fn invalid(name: &str, reason: String) -> Error {
    Error::Setting {
        what: "variable",
        value: name.to_owned(),
        reason,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt;

    use super::*;

    fn settings(variables: &[(&str, &str)]) -> Result<Settings, Error> {
        Settings::from_variables(|name| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| value.into())
        })
    }

    #[test]
    fn the_default_is_a_local_member_and_no_user() {
        let settings = settings(&[("MAINSTAY_USER", ""), ("MAINSTAY_CERT", "")]).unwrap();
        assert_eq!(settings.endpoints, ["127.0.0.1:2379"]);
        assert!(settings.files.is_none() && settings.user.is_none());
    }

    #[test]
    fn endpoints_are_separated_by_commas() {
        let two = settings(&[("MAINSTAY_ENDPOINTS", "https://a:1, b:2,")]).unwrap();
        assert_eq!(two.endpoints, ["https://a:1", "b:2"]);
        // A variable that is set but lists no endpoint gives an empty list, not the default endpoint.
        let none = settings(&[("MAINSTAY_ENDPOINTS", ",")]).unwrap();
        assert!(none.endpoints.is_empty());
    }

    #[test]
    fn a_certificate_needs_its_key_and_a_password_needs_a_user() {
        let pair = [("MAINSTAY_CERT", "a.crt"), ("MAINSTAY_KEY", "a.key")];
        let files = settings(&pair).unwrap().files.unwrap();
        assert_eq!(files.trusted_ca, None);
        assert_eq!(files.pair, Some(("a.crt".into(), "a.key".into())));
        for (name, other) in [
            ("MAINSTAY_CERT", "MAINSTAY_KEY"),
            ("MAINSTAY_KEY", "MAINSTAY_CERT"),
            ("MAINSTAY_USER", "MAINSTAY_PASSWORD"),
            ("MAINSTAY_PASSWORD", "MAINSTAY_USER"),
        ] {
            let reason = settings(&[(name, "secret")])
                .err()
                .map(|error| error.to_string());
            let expected = format!("invalid variable {name:?}: it needs {other}, which is not set");
            assert_eq!(reason, Some(expected));
        }
    }

    #[test]
    fn the_user_variable_may_contain_the_password() {
        let user = |variables: &[_]| settings(variables).unwrap().user.unwrap();
        let one_variable = user(&[("MAINSTAY_USER", "shop:a:b")]);
        assert_eq!(one_variable, ("shop".to_owned(), "a:b".to_owned()));
        let two_variables = user(&[("MAINSTAY_USER", "shop:a"), ("MAINSTAY_PASSWORD", "b")]);
        assert_eq!(two_variables, ("shop:a".to_owned(), "b".to_owned()));
    }

    #[test]
    fn the_error_of_a_variable_that_is_not_unicode_hides_its_value() {
        let read = |name: &str| (name == USER).then(|| OsString::from_vec(vec![b'a', 0xff]));
        let reason = Settings::from_variables(read)
            .err()
            .map(|error| error.to_string());
        let expected = "invalid variable \"MAINSTAY_USER\": it is not Unicode";
        assert_eq!(reason.as_deref(), Some(expected));
    }
}
