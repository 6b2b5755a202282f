//! `archive restore`: writes the backup into a file or to the standard output, and reports what it contains.

use std::path::Path;

use anyhow::Result;
use mainstay_bbolt::Form;
use mainstay_cli::Output;
use mainstay_cli::stdio::{self, BinaryOutput};
use serde_json::json;

use super::with_progress;
use crate::{Archive, Restore, Restored};

pub async fn run(
    archive: &Archive,
    restore: &Restore,
    file: &Path,
    output: Output,
    notes: &mut Vec<String>,
) -> Result<()> {
    let restored = if stdio::is_dash(file) {
        let (out, scratch) = (BinaryOutput::new("a backup")?, std::env::temp_dir());
        let built = restore.build(archive, &scratch);
        let (backup, restored) = with_progress(archive, built).await?;
        out.send_with(|out| mainstay_connect::backup::unpack(&backup, out))?;
        restored
    } else {
        with_progress(archive, restore.write(archive, file, Form::of_name(file))).await?
    };
    let fields = json!({
        "file": file.to_string_lossy(),
        "timeline": restored.timeline,
        "revision": restored.revision,
        "time": restored.time,
        "newRevision": restored.new_revision,
        "keys": restored.keys,
        "otherStores": restored.stores,
        "notes": restored.notes,
    });
    let message = output.render(&fields, describe(&restored, file))?;
    *notes = restored.notes;
    stdio::report_written(file, message)
}

fn describe(restored: &Restored, file: &Path) -> String {
    let Restored {
        timeline,
        revision,
        time,
        new_revision,
        keys,
        stores,
        ..
    } = restored;
    let file = file.display();
    let time = crate::restore::show_time(*time);
    let mut text = format!(
        "wrote {keys} keys of revision {revision} at {time} of timeline {timeline} to {file}\n"
    );
    if *stores > 0 {
        text += &format!("that is the default store; the file also has {stores} other stores\n");
    }
    text + &format!(
        "a cluster that is restored from it starts at revision {new_revision} or above\n"
    )
}
