//! Data of an etcd that is newer than the one that the tests run. etcd 3.8 writes the same rows as 3.7, except for its version.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use sha2::{Digest, Sha256};

use super::contents::Contents;
use super::refusals::expect_error;
use super::tools::Tools;
use super::{Product, start_restored, start_with_backup};
use crate::support::cluster::{self, Cluster, NewMember};

const CHECKSUM_BYTES: usize = 32;
const ROW: &[u8] = b"storageVersion3.";
const REMEDY: &str = "etcdutl migrate";

fn set_minor_version(file: &Path, minor: u8) -> Result<()> {
    let mut bytes = fs::read(file)?;
    let rows = bytes.windows(ROW.len()).enumerate();
    let places = Vec::from_iter(rows.filter(|(_, row)| *row == ROW).map(|(at, _)| at));
    ensure!(!places.is_empty(), "the file has no version");
    for at in places {
        bytes[at + ROW.len()] = b'0' + minor;
    }
    if bytes.len() % 512 == CHECKSUM_BYTES {
        bytes.truncate(bytes.len() - CHECKSUM_BYTES);
        bytes.extend(Sha256::digest(&bytes));
    }
    Ok(fs::write(file, bytes)?)
}

pub async fn run(tools: &Tools) -> Result<()> {
    let (mut source, backup) = start_with_backup(tools, Product::Etcd).await?;
    let expected = Contents::read(&source).await?;
    cluster::stop(&mut source.members[0]).await?;
    let old_dir = source.data_dir(0);
    let files = [backup.clone(), old_dir.join("member/snap/db")];

    files.iter().try_for_each(|it| set_minor_version(it, 9))?;
    let mut restore = tools.command("snapshot restore --data-dir");
    restore.arg(source.dir().join("refused")).arg(&backup);
    expect_error("a backup of 3.9", &mut restore, REMEDY).await?;
    let refusal = tools.expect_import_to_fail(&old_dir, source.dir()).await?;
    ensure!(refusal.contains(REMEDY), "{refusal}");

    files.iter().try_for_each(|it| set_minor_version(it, 8))?;
    let restored = start_restored(tools, Product::Mainstay, 1, &backup).await?;
    expected.compare_with(&restored, "restored").await?;
    let imported = Cluster::start_prepared(
        &Product::Mainstay.plan(tools, 1),
        async |member: &NewMember| {
            let mut import = tools.command("import --from-data-dir");
            import.arg(&old_dir).args(member.restore_flags());
            crate::support::command::output(&mut import).await.map(drop)
        },
    )
    .await?;
    expected.compare_with(&imported, "imported").await
}
