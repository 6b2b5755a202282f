//! The settings of a bucket, from the variables and files that the tools of its cloud use.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, ensure};
use configparser::ini::Ini;
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{ClientOptions, ObjectStore};

use crate::Clients;
use crate::network::{self, Connector};

/// Names a folder with one file for each variable, such as a mounted Secret.
const FOLDER: &str = "MAINSTAY_BUCKET_SETTINGS";
/// With `_FILE` after its name, each names a file with the value.
const SECRETS: [&str; 7] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AZURE_STORAGE_KEY",
    "AZURE_STORAGE_ACCOUNT_KEY",
    "AZURE_STORAGE_SAS_TOKEN",
    "AZURE_CLIENT_SECRET",
];
/// A usual name, and the one that this module reads.
const ALIASES: [(&str, &str); 5] = [
    ("AWS_DEFAULT_REGION", "AWS_REGION"),
    ("AWS_ENDPOINT", "AWS_ENDPOINT_URL"),
    ("AZURE_ENDPOINT", "AZURE_STORAGE_ENDPOINT"),
    ("AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"),
    ("AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"),
];
const GOOGLE_FILES: [&str; 3] = [
    "GOOGLE_APPLICATION_CREDENTIALS",
    "GOOGLE_SERVICE_ACCOUNT",
    "GOOGLE_SERVICE_ACCOUNT_PATH",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cloud {
    S3,
    Google,
    Azure,
}

impl Cloud {
    fn owns(self, variable: &str) -> bool {
        variable.starts_with(match self {
            Cloud::S3 => "AWS_",
            Cloud::Google => "GOOGLE_",
            Cloud::Azure => "AZURE_",
        })
    }
}

#[derive(Clone)]
pub struct Variables(BTreeMap<String, String>);

fn read_text(path: &Path) -> Result<String> {
    let text =
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}

/// Below a line such as `sqs =`, the indented lines are the settings of that service.
fn without_nested(text: &str) -> String {
    let mut parent = None;
    let is_own = |line: &&str| {
        let indent = line.len() - line.trim_start().len();
        if line.trim().is_empty() || parent.is_some_and(|parent| indent > parent) {
            return false;
        }
        let is_other = line
            .split_once('=')
            .is_some_and(|(name, value)| value.trim().is_empty() && name.trim() != "s3");
        parent = is_other.then_some(indent);
        true
    };
    text.split_inclusive('\n').filter(is_own).collect()
}

impl Variables {
    pub fn of_process() -> Result<Variables> {
        let texts = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.to_str()?.trim().to_owned()))
        });
        let mut all = Variables(texts.filter(|(_, value)| !value.is_empty()).collect());
        if let Some(folder) = all.path(FOLDER) {
            all.add_folder(&folder).context(FOLDER)?;
        }
        Ok(all)
    }

    /// Keys that the usual file has now must not give way to the role of the machine while a tool rewrites it.
    pub fn pinned(mut self, cloud: Cloud) -> Result<Variables> {
        if cloud == Cloud::S3 && self.complete(cloud)?.get("AWS_ACCESS_KEY_ID").is_some() {
            self.0
                .entry("AWS_PROFILE".to_owned())
                .or_insert("default".to_owned());
        }
        Ok(self)
    }

    fn add_folder(&mut self, folder: &Path) -> Result<()> {
        for entry in std::fs::read_dir(folder)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let path = entry.path().display().to_string();
            if SECRETS.contains(&&*name) {
                self.0.insert(format!("{name}_FILE"), path);
            } else if GOOGLE_FILES.contains(&&*name)
                || name.ends_with("_FILE")
                || name == "AWS_CA_BUNDLE"
            {
                self.0.insert(name, path);
            } else if entry.path().is_file() {
                self.0.insert(name, read_text(&entry.path())?);
            }
        }
        Ok(())
    }

    fn get(&self, name: &str) -> Option<String> {
        self.0.get(name).cloned()
    }

    fn path(&self, name: &str) -> Option<PathBuf> {
        self.0.get(name).map(PathBuf::from)
    }

    fn secret_files(&self, cloud: Cloud) -> impl Iterator<Item = (&str, PathBuf)> {
        let own = SECRETS.into_iter().filter(move |name| cloud.owns(name));
        own.filter_map(|name| Some((name, self.path(&format!("{name}_FILE"))?)))
    }

    /// The later file wins.
    fn profile_files(&self) -> impl Iterator<Item = PathBuf> {
        let usual = |name: &str| {
            Some(self.path("HOME")?.join(".aws").join(name)).filter(|path| path.exists())
        };
        let config = self.path("AWS_CONFIG_FILE").or_else(|| usual("config"));
        let credentials = self
            .path("AWS_SHARED_CREDENTIALS_FILE")
            .or_else(|| usual("credentials"));
        config.into_iter().chain(credentials)
    }

    /// All that [`Variables::connect`] reads.
    pub fn files(&self, cloud: Cloud) -> Vec<PathBuf> {
        let mut files = Vec::from_iter(self.secret_files(cloud).map(|(_, path)| path));
        match cloud {
            Cloud::S3 => files.extend(self.profile_files().chain(self.path("AWS_CA_BUNDLE"))),
            Cloud::Google => files.extend(GOOGLE_FILES.iter().filter_map(|name| self.path(name))),
            Cloud::Azure => {}
        }
        files
    }

    /// Adds what the files have. Keys never come from two sources.
    fn complete(&self, cloud: Cloud) -> Result<Variables> {
        let mut all = self.clone();
        for (name, path) in self.secret_files(cloud) {
            all.0.insert(name.to_owned(), read_text(&path)?);
        }
        for (usual, name) in ALIASES {
            if let Some(value) = all.0.remove(usual) {
                all.0.entry(name.to_owned()).or_insert(value);
            }
        }
        if cloud == Cloud::S3 {
            all.add_profile()?;
        }
        for name in SECRETS
            .into_iter()
            .chain(["AWS_REGION"])
            .filter(|name| cloud.owns(name))
        {
            // `object_store` panics at a value that does not fit into a header.
            let is_line = |value: String| !value.is_empty() && !value.contains(char::is_control);
            ensure!(
                all.get(name).is_none_or(is_line),
                "{name} must be one line of text"
            );
        }
        Ok(all)
    }

    fn add_profile(&mut self) -> Result<()> {
        let profile = self.get("AWS_PROFILE").unwrap_or("default".to_owned());
        let has_keys = self.get("AWS_ACCESS_KEY_ID").is_some();
        let mut entries = BTreeMap::<String, String>::new();
        for path in self
            .profile_files()
            .filter(|path| !has_keys || path.exists())
        {
            let mut parser = Ini::new_cs();
            parser.set_inline_comment_symbols(Some(&[]));
            let mut sections = parser
                .read(without_nested(&read_text(&path)?))
                .map_err(|error| anyhow!("{}: {error}", path.display()))?;
            let section = sections
                .remove(&format!("profile {profile}"))
                .or_else(|| sections.remove(&profile));
            if section
                .iter()
                .flatten()
                .any(|(key, _)| key.eq_ignore_ascii_case("aws_access_key_id"))
            {
                entries.remove("AWS_SESSION_TOKEN");
            }
            for (key, value) in section.into_iter().flatten() {
                let name = format!("AWS_{}", key.to_uppercase().trim_start_matches("AWS_"));
                entries.extend(
                    value
                        .filter(|value| !value.is_empty())
                        .map(|value| (name, value)),
                );
            }
        }
        ensure!(
            !entries.contains_key("AWS_SERVICES")
                || self
                    .get("AWS_ENDPOINT_URL")
                    .or(self.get("AWS_ENDPOINT_URL_S3"))
                    .is_some(),
            "the setting `services` of the AWS profile {profile:?} is not supported; set AWS_ENDPOINT_URL"
        );
        for (name, value) in entries {
            let is_setting = matches!(&*name, "AWS_REGION" | "AWS_ENDPOINT_URL" | "AWS_CA_BUNDLE");
            if is_setting || (!has_keys && SECRETS.contains(&&*name)) {
                self.0.entry(name).or_insert(value);
            }
        }
        // Otherwise the role of the machine would take their place.
        let wants_keys = self
            .get("AWS_PROFILE")
            .or(self.get("AWS_SHARED_CREDENTIALS_FILE"))
            .is_some();
        ensure!(
            !wants_keys || self.get("AWS_ACCESS_KEY_ID").is_some(),
            "the AWS profile {profile:?} has no aws_access_key_id"
        );
        Ok(())
    }

    /// Passes each variable that `object_store` knows.
    fn apply<B, K: FromStr>(&self, cloud: Cloud, builder: B, set: fn(B, K, String) -> B) -> B {
        let own = self.0.iter().filter(|(name, _)| cloud.owns(name));
        let known =
            own.filter_map(|(name, value)| Some((name.to_lowercase().parse().ok()?, value)));
        known.fold(builder, |builder, (key, value)| {
            set(builder, key, value.clone())
        })
    }

    fn options(&self, endpoints: &[&str]) -> Result<ClientOptions> {
        let endpoint = endpoints.iter().find_map(|name| self.get(name));
        let is_valid = |text: &String| {
            !text.contains(' ')
                && reqwest::Url::parse(text).is_ok()
                && (text.starts_with("http://") || text.starts_with("https://"))
        };
        ensure!(
            endpoint.as_ref().is_none_or(is_valid),
            "{} must be a URL such as https://HOST:PORT",
            endpoints.join(" or ")
        );
        network::options(endpoint.as_deref(), None, &|name| self.get(name))
    }

    pub fn connect(&self, cloud: Cloud, bucket: &str) -> Result<Clients> {
        let all = self.complete(cloud)?;
        let store: Arc<dyn ObjectStore> = match cloud {
            Cloud::S3 => return all.connect_s3(bucket),
            Cloud::Google => {
                let builder = GoogleCloudStorageBuilder::new()
                    .with_client_options(all.options(&["GOOGLE_BASE_URL"])?);
                Arc::new(
                    all.apply(cloud, builder, GoogleCloudStorageBuilder::with_config)
                        .with_bucket_name(bucket)
                        .build()?,
                )
            }
            Cloud::Azure => {
                let builder = MicrosoftAzureBuilder::new()
                    .with_client_options(all.options(&["AZURE_STORAGE_ENDPOINT"])?);
                Arc::new(
                    all.apply(cloud, builder, MicrosoftAzureBuilder::with_config)
                        .with_container_name(bucket)
                        .build()?,
                )
            }
        };
        Ok(store.into())
    }

    fn connect_s3(&self, bucket: &str) -> Result<Clients> {
        let builder = AmazonS3Builder::new()
            // Not all stores support bulk deletion.
            .with_disable_bulk_delete(true)
            .with_client_options(self.options(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])?)
            .with_http_connector(Connector {
                private_ca: self.path("AWS_CA_BUNDLE"),
            });
        let builder = self
            .apply(Cloud::S3, builder, AmazonS3Builder::with_config)
            .with_bucket_name(bucket);
        Ok(Clients {
            store: Arc::new(
                builder
                    .clone()
                    .with_checksum_algorithm(Checksum::SHA256)
                    .build()?,
            ),
            without_checksums: Some(Arc::new(builder.build()?)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_emptied_file_does_not_lead_to_the_role_of_the_machine() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join(".aws/credentials");
        std::fs::create_dir(file.parent().unwrap()).unwrap();
        std::fs::write(&file, "[default]\naws_access_key_id=a").unwrap();
        let given = Variables([("HOME".into(), home.path().display().to_string())].into());
        let pinned = given.pinned(Cloud::S3).unwrap();
        assert!(pinned.complete(Cloud::S3).is_ok());
        std::fs::write(&file, "").unwrap();
        assert!(pinned.complete(Cloud::S3).is_err());
    }

    #[test]
    fn keys_come_from_one_source_and_files_may_be_saved_on_windows() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "\u{feff}# keys\r\n[default]\r\naws_access_key_id = a\r\naws_session_token=t#;=\r\nsqs =\r\n  aws_access_key_id = z\r\n[other]\r\nAWS_ACCESS_KEY_ID=b\r\n";
        std::fs::write(&file, text).unwrap();
        let path = file.path().to_str().unwrap();
        for (variable, expected) in [
            (("HOME", "/none"), Some("at#;=")),
            (("AWS_PROFILE", "other"), Some("b")),
            (("AWS_ACCESS_KEY_ID", "c"), Some("c")),
            (("AWS_PROFILE", "typo"), None),
            (("AWS_ACCESS_KEY_ID_FILE", path), None),
        ] {
            let given = [("AWS_SHARED_CREDENTIALS_FILE", path), variable]
                .map(|(name, value)| (name.into(), value.into()));
            let all = Variables(given.into()).complete(Cloud::S3);
            let keys =
                all.map(|all| String::from_iter(SECRETS.iter().filter_map(|name| all.get(name))));
            assert_eq!(keys.ok().as_deref(), expected, "{variable:?}");
        }
    }
}
