//! The flags with which `snapshot restore` and `import` describe the cluster of a new data directory.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use mainstay_cli::Usage;
use mainstay_cli::stdio::named_path;
use mainstay_raft::{InitialCluster, Peer};
use mainstay_transport::Resolver;

use crate::data_dir::new_dir::NewDir;
use crate::flags::{cluster, urls};
use crate::settings;

/// The cluster of the new data directory.
#[derive(Debug, Args)]
pub struct NewCluster {
    /// A new or empty directory; `<name>.etcd` by default.
    #[arg(long, value_parser = named_path())]
    data_dir: Option<PathBuf>,
    /// Name of this member.
    #[arg(long, default_value = settings::DEFAULT_NAME)]
    pub name: String,
    /// All members with their peer URLs: `name=url,name=url`.
    #[arg(long, default_value = settings::DEFAULT_INITIAL_CLUSTER)]
    pub initial_cluster: String,
    /// A text that makes the cluster id unique.
    #[arg(long, default_value = settings::DEFAULT_TOKEN)]
    pub initial_cluster_token: String,
    /// This member's peer URLs, the same as in `--initial-cluster`.
    #[arg(long, default_value = settings::DEFAULT_PEER_URL)]
    initial_advertise_peer_urls: String,
}

impl NewCluster {
    /// Checks the flags and creates the temporary directory. Fails if the target exists and is not empty.
    pub fn begin(&self) -> Result<NewDir> {
        let flag = "initial-advertise-peer-urls";
        let advertised =
            urls::split(&self.initial_advertise_peer_urls, flag).map_err(Usage::from)?;
        let members =
            cluster::parse_with_member(&self.name, &self.initial_cluster).map_err(Usage::from)?;
        // `false` means that the check cannot decide without resolving the host names.
        if !cluster::check_advertised_urls(&self.name, &members, &advertised)
            .map_err(Usage::from)?
        {
            check_resolved_urls(&self.name, &members, &advertised)?;
        }
        let initial = InitialCluster {
            members: members
                .into_iter()
                .map(|(name, peer_urls)| Peer {
                    name,
                    peer_urls,
                    joining: false,
                    lasting: false,
                })
                .collect(),
            token: self.initial_cluster_token.clone(),
        };
        let given = self.data_dir.clone();
        let target = given.unwrap_or_else(|| PathBuf::from(format!("{}.etcd", self.name)));
        NewDir::of(target, &initial, &self.name)
    }
}

/// Like [`cluster::check_advertised_urls`], but compares the addresses that the host names resolve to.
fn check_resolved_urls(
    name: &str,
    members: &cluster::Members,
    advertised: &[String],
) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let resolver = Resolver::system()?;
        cluster::check_resolved_urls(name, members, advertised, &[], &resolver).await
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use mainstay_raft::identity;

    use super::*;

    fn new_cluster(data_dir: &Path) -> NewCluster {
        NewCluster {
            data_dir: Some(data_dir.to_owned()),
            name: "default".into(),
            initial_cluster: "default=http://localhost:2380".into(),
            initial_cluster_token: "etcd-cluster".into(),
            initial_advertise_peer_urls: "http://localhost:2380".into(),
        }
    }

    #[test]
    fn a_directory_appears_only_when_it_is_complete() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("a.etcd");
        // The same path with a slash at the end, as the tab completion of a shell writes it.
        let slashed = dir.path().join("a.etcd/");
        let abandoned = new_cluster(&slashed).begin().unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        fs::create_dir(abandoned.store()).unwrap();
        let error = new_cluster(&target).begin().map(drop).unwrap_err();
        assert!(error.to_string().contains("another restore"), "{error}");
        let store = abandoned.store();
        assert!(store.exists() && !target.join("member").exists());
        drop(abandoned);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        // A link to a new volume, on which a restore was killed.
        fs::create_dir_all(&store).unwrap();
        fs::create_dir(target.join("lost+found")).unwrap();
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(&target, &link).unwrap();
        let complete = new_cluster(&link).begin().unwrap();
        fs::create_dir(complete.store()).unwrap();
        let identity = complete.identity();
        complete.finish(Default::default()).unwrap();
        let saved = identity::load(&target.join("member")).unwrap();
        assert_eq!(saved.map(|saved| saved.identity), Some(identity));
        let error = new_cluster(&target).begin().map(drop).unwrap_err();
        assert!(error.to_string().contains("not empty"), "{error}");
    }

    #[test]
    fn the_member_must_be_in_the_initial_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let mut other = new_cluster(&dir.path().join("x"));
        other.name = "b".into();
        let error = other.begin().map(drop).unwrap_err();
        assert!(error.to_string().contains("couldn't find local name"));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
