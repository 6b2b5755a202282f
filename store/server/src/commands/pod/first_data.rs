//! Creates the data directory of a new cluster with one member. The user root is in it before the member starts, so the
//! cluster never serves a client without authentication.

use std::fs::File;

use anyhow::{Context as _, Result, ensure};
use mainstay_apply::{TenantOptions, rows};
use mainstay_auth::{Auth, ROOT};
use mainstay_mvcc::Store;
use mainstay_proto::entry::{UserAdd, UserChangePassword};
use mainstay_proto::etcdserverpb::AuthUserGrantRoleRequest;
use mainstay_raft::{InitialCluster, Peer};
use mainstay_snapshot::Digest;

use super::config::{Config, Member};
use super::volume::Volume;
use crate::data_dir::new_dir::NewDir;
use crate::data_dir::revisions::Revisions;
use crate::flags::memory::offline_store;

/// The default of `--bcrypt-cost`.
const BCRYPT_COST: u32 = 10;

/// Returns a sentence about the new cluster.
pub fn create(config: &Config, member: &Member, backup: Option<File>) -> Result<String> {
    let password = config.root_password()?;
    let initial = InitialCluster {
        members: vec![Peer {
            name: member.name.clone(),
            peer_urls: vec![member.peer_url.clone()],
            joining: false,
            lasting: false,
        }],
        // A cluster that replaces another one has the same names, but must get other ids.
        token: jiff::Timestamp::now().to_string(),
    };
    let mut dir = NewDir::of(Volume(&config.volume).data_dir(), &initial, &member.name)?;
    let (content, digest) = match backup {
        Some(file) => import(&mut dir, file).context("cannot restore the backup")?,
        None => ("without keys".to_owned(), Digest::default()),
    };
    prepare_store(&dir, password.as_deref().map(String::as_str))?;
    let cluster = dir.identity().cluster;
    dir.finish(digest)?;
    Ok(format!("started cluster {cluster} {content}"))
}

fn import(dir: &mut NewDir, file: File) -> Result<(String, Digest)> {
    let import = || dir.import(file.try_clone()?, Revisions::Raised { bump: 0 });
    let imported = crate::progress::verify_beside(&file, import)?;
    let (keys, saved) = (imported.keys, imported.revision);
    Ok((
        format!("with {keys} keys from revision {saved}"),
        imported.digest,
    ))
}

/// Gives root this password and enables authentication. Other users of a backup stay as they are. Its alarms end: with
/// one of them no pod is ready, so nobody could reach the cluster.
fn prepare_store(dir: &NewDir, password: Option<&str>) -> Result<()> {
    let (store, mut writer) = Store::open(offline_store(dir.store()))?;
    let auth = Auth::new(TenantOptions::default().auth);
    auth.load(&store)?;
    let (mut update, mut batch) = (auth.begin_update(), writer.begin());
    for (key, _) in store.meta_scan(rows::ALARMS)? {
        eprintln!("warning: an alarm that was active during the backup is not restored");
        batch.put_meta(key, None);
    }
    if let Some(password) = password {
        let hash = bcrypt::non_truncating_hash_with_result(password, BCRYPT_COST);
        let hash = hash.context("cannot use the password of root")?;
        let password_hash = hash.format_for_version(bcrypt::Version::TwoA).into();
        let name = ROOT.to_owned();
        let root = update.registry().user(ROOT);
        if root.is_some_and(|root| !root.has_no_password()) {
            let change = UserChangePassword {
                name,
                password_hash,
            };
            update.change_password(&mut batch, &change)?;
        } else {
            // A user that has only a certificate cannot get a password.
            if root.is_some() {
                update.disable(&mut batch);
                update.delete_user(&mut batch, ROOT)?;
            }
            let user = UserAdd {
                name,
                password_hash,
                options: None,
            };
            update.add_user(&mut batch, &user)?;
        }
        if !update.registry().role_names().iter().any(|it| it == ROOT) {
            update.add_role(&mut batch, ROOT)?;
        }
        let grant = AuthUserGrantRoleRequest {
            user: ROOT.to_owned(),
            role: ROOT.to_owned(),
        };
        update.grant_role(&mut batch, &grant)?;
        update.enable(&mut batch)?;
    } else {
        ensure!(
            !update.registry().is_enabled(),
            "the backup has authentication enabled; set the value auth.enabled"
        );
    }
    batch.commit(dir.applied.encode())?;
    Ok(store.prepare_to_close()?)
}
