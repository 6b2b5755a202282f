//! Listings of an archive that lack entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use anyhow::{Result, ensure};
use hyper::StatusCode;
use mainstay_harness::command::CommandOutput;

use super::keys;
use super::mock::Reply;
use super::s3::S3;
use crate::support::command::output;
use crate::support::options::Options;

/// The second timeline in a listing.
const NEWEST: &str = "<CommonPrefixes><Prefix>db/2/</Prefix></CommonPrefixes>";

/// How a listing ends too early.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// After its first entry, with `IsTruncated` but without a token for the next page.
    Truncated,
    /// After its first entry, as if it were complete.
    Silent,
    /// Before its last three entries, as if it were complete.
    Lagging,
}

fn shorten(mut reply: Reply, ending: Ending) -> Result<Reply> {
    let whole = str::from_utf8(&reply.body)?;
    let entries = Vec::from_iter(whole.split("<Contents>").skip(1).filter_map(|rest| {
        Some(format!(
            "<Contents>{}</Contents>",
            rest.split_once("</Contents>")?.0
        ))
    }));
    let kept = match ending {
        Ending::Truncated | Ending::Silent => 1,
        Ending::Lagging => entries.len().saturating_sub(3),
    };
    let mut text = whole.to_owned();
    for entry in entries.iter().skip(kept) {
        text = text.replace(entry, "");
        if ending == Ending::Truncated {
            text = text.replace("<IsTruncated>false", "<IsTruncated>true");
        }
    }
    reply.body = text.into();
    Ok(reply)
}

/// From now on, the listings of this folder end too early.
pub fn end_early(s3: &S3, folder: &'static str, ending: Ending) {
    s3.change_replies(move |request, reply| match request.listed_prefix() {
        Some(prefix) if prefix == folder => shorten(reply, ending),
        _ => Ok(reply),
    });
}

pub fn expect_truncation_error(output: &CommandOutput) -> Result<()> {
    ensure!(
        !output.success() && output.stderr.to_lowercase().contains("truncated"),
        "expected an error about a truncated listing: {output:?}"
    );
    Ok(())
}

pub async fn segments(options: &Options, ending: Ending) -> Result<()> {
    let s3 = S3::start(options).await?;
    let archiver = s3.fixture.archiver().await?;
    keys::archive(&s3.fixture, 0..8).await?;
    drop(archiver);
    end_early(&s3, "db/1/cuts/", ending);
    keys::expect_in_archive(&s3.fixture, 8).await?;
    keys::expect_continued(&s3.fixture, 8).await?;
    ensure!(
        !s3.path("db/2").exists(),
        "the archiver began another timeline"
    );
    Ok(())
}

/// As after a change of the key with which the service encrypts.
pub async fn refused_and_unlisted(options: &Options) -> Result<()> {
    let s3 = S3::start(options).await?;
    let archiver = s3.fixture.archiver().await?;
    keys::archive(&s3.fixture, 0..4).await?;
    drop(archiver);
    s3.change_replies(|request, reply| {
        let path = request.path();
        let is_later = path.ends_with(".seg") && !path.ends_with("001.seg");
        match request.listed_prefix().as_deref() {
            Some("db/1/cuts/") => shorten(reply, Ending::Silent),
            None if is_later && reply.status.is_success() => Ok(Reply::error(
                StatusCode::FORBIDDEN,
                "AccessDenied",
                "another key",
            )),
            _ => Ok(reply),
        }
    });
    let file = s3.fixture.cluster.dir().join("restored.db");
    let restore = ["restore", &file.to_string_lossy()];
    s3.fixture.expect_error(&restore, "another key").await
}

/// The newest files are refused and not listed. With `hides_missing`, the service gives the same answer for a missing file.
pub async fn hidden_end(options: &Options, hides_missing: bool) -> Result<()> {
    let mut s3 = S3::start(options).await?;
    let archiver = s3.fixture.archiver().await?;
    keys::archive(&s3.fixture, 0..1).await?;
    let early = s3.segments()?.len();
    keys::archive(&s3.fixture, 1..3).await?;
    drop(archiver);
    let late = s3.segments()?.split_off(early);
    let hide = move |s3: &S3, hidden: Vec<String>| {
        s3.change_replies(move |request, mut reply| {
            let is_hidden = |text: &str| hidden.iter().any(|name| text.contains(name));
            if !request.reads_object() {
                let whole = str::from_utf8(&reply.body)?.replace(NEWEST, "");
                let parts = whole.split_inclusive("</Contents>");
                let shown = parts.map(|part| match part.split_once("<Contents>") {
                    Some((before, entry)) if is_hidden(entry) => before,
                    _ => part,
                });
                reply.body = String::from_iter(shown).into();
            } else if match reply.status {
                StatusCode::NOT_FOUND => hides_missing,
                _ => is_hidden(&request.path()),
            } {
                reply = Reply::error(StatusCode::FORBIDDEN, "AccessDenied", "");
            }
            Ok(reply)
        })
    };
    let expect_refusals = async |s3: &S3| {
        let file = s3.fixture.cluster.dir().join("refused.db");
        for arguments in [&["restore", &file.to_string_lossy()][..], &["get", "key00"]] {
            s3.fixture.expect_error(arguments, "give that time").await?;
        }
        let verified = s3.fixture.run(&["verify", "--max-age=none"]).await?;
        ensure!(!verified.success(), "{verified:?}");
        Ok(())
    };
    hide(&s3, late);
    expect_refusals(&s3).await?;

    s3.change_replies(|_, reply| Ok(reply));
    s3.fixture.output(&["verify", "--max-age=none"]).await?;
    s3.fixture.restore_in_place(&[]).await?;
    let archiver = s3.fixture.archiver().await?;
    s3.fixture.wait_timelines(2).await?;
    drop(archiver);
    hide(&s3, vec!["db/2/".to_owned()]);
    expect_refusals(&s3).await
}

pub async fn repeated_token(options: &Options) -> Result<()> {
    const PAGE: &str = "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>a/b=</NextContinuationToken></ListBucketResult>";
    let s3 = S3::start(options).await?;
    s3.change_replies(|_, _| Ok(Reply::new(StatusCode::OK, PAGE)));
    s3.fixture.expect_error(&["status"], "no progress").await
}

/// The names of bases cannot be guessed, so nothing can replace their listing.
pub async fn bases(options: &Options) -> Result<()> {
    let s3 = S3::start(options).await?;
    drop(s3.fixture.archiver().await?);
    s3.change_replies(|request, mut reply| {
        if request.listed_prefix().as_deref() == Some("db/1/base/") {
            let text = str::from_utf8(&reply.body)?;
            reply.body = text
                .replace("<IsTruncated>false", "<IsTruncated>true")
                .into();
        }
        Ok(reply)
    });
    let file = s3.fixture.cluster.dir().join("restored.db");
    expect_truncation_error(
        &s3.fixture
            .run(&["restore", &file.to_string_lossy()])
            .await?,
    )?;
    expect_truncation_error(&s3.fixture.run(&["verify"]).await?)
}

/// The restore may find the newest timeline by other means, or fail, or name that timeline in a note.
pub async fn timelines(options: &Options) -> Result<()> {
    let mut s3 = S3::start(options).await?;
    s3.fixture.client.put("k", "old").await?;
    drop(s3.fixture.archiver().await?);
    s3.fixture.restore_in_place(&[]).await?;
    let fixture = &s3.fixture;
    fixture.client.put("k", "new").await?;
    let archiver = fixture.archiver().await?;
    fixture.wait_output(&["get", "k"], "new").await?;
    drop(archiver);

    let was_hidden = Arc::new(AtomicBool::new(false));
    let flag = was_hidden.clone();
    s3.change_replies(move |request, mut reply| {
        if request.listed_prefix().is_some() {
            let text = str::from_utf8(&reply.body)?;
            flag.fetch_or(text.contains(NEWEST), Relaxed);
            reply.body = text.replace(NEWEST, "").into();
        }
        Ok(reply)
    });
    let file = fixture
        .cluster
        .dir()
        .join("restored.db")
        .display()
        .to_string();
    let restored = fixture.run(&["restore", &file]).await?;
    ensure!(was_hidden.load(Relaxed), "no listing had the timeline");
    if restored.success() && !restored.stderr.contains("timeline 2") {
        let value = output(fixture.mainstay("get").args(["k", "--backup", &file])).await?;
        ensure!(
            value.trim() == "new",
            "the restore has {value:?}: {restored:?}"
        );
    }
    Ok(())
}
