//! `mainstay edit`.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use mainstay_cli::Output;
use mainstay_client::kv::Compare;
use mainstay_client::{Client, KeyValue};
use mainstay_connect::Server;
use serde_json::json;
use tokio::process::Command;

use super::write::print_revision;

const EDITOR_VARIABLES: [&str; 2] = ["VISUAL", "EDITOR"];
const DEFAULT_EDITOR: &str = "vi";

#[derive(Debug, Args)]
pub struct Edit {
    /// The key, whose value must be text. The editor is the command in VISUAL or EDITOR, or else vi.
    #[arg(id = "KEY")]
    key: OsString,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    server: Server,
}

impl Edit {
    pub async fn run(self) -> Result<()> {
        let client = self.server.reach().await?;
        let found = client.get(self.key.as_encoded_bytes()).await?;
        let kv = found
            .first()
            .context("the key does not exist; create it with `mainstay put`")?;
        let old = str::from_utf8(&kv.value)
            .ok()
            .filter(|text| !text.contains('\0'));
        let old = old.context(
            "the value is not text, so an editor may damage it; use `get` and `put --if-revision`",
        )?;
        // Only this user can read the file.
        let mut file = tempfile::Builder::new()
            .prefix("mainstay-edit-")
            .tempfile()
            .context("cannot create a temporary file")?;
        fs::write(file.path(), old).context("cannot write a temporary file")?;
        let revision = match edit(&client, kv, old, file.path()).await {
            Ok(revision) => revision,
            Err(error)
                if fs::read(file.path())
                    .is_ok_and(|saved| saved != kv.value && !saved.is_empty()) =>
            {
                file.disable_cleanup(true);
                return Err(error.context(format!("your text is in {}", file.path().display())));
            }
            Err(error) => return Err(error),
        };
        match revision {
            Some(revision) => print_revision(&self.output, revision),
            None => self.output.print(
                &json!({"revision": kv.mod_revision, "unchanged": true}),
                "the value is unchanged\n",
            ),
        }
    }
}

/// Returns the revision of the write, if the value has changed.
async fn edit(client: &Client, kv: &KeyValue, old: &str, file: &Path) -> Result<Option<i64>> {
    run_editor(file).await?;
    let saved = fs::read_to_string(file).context("cannot read the edited file as UTF-8")?;
    let new = without_habits_of_editors(&saved, old);
    if new == old {
        return Ok(None);
    }
    ensure!(
        !new.is_empty(),
        "the edited file is empty, so nothing was written; to write an empty value, use `put`"
    );
    let txn = client
        .txn()
        .when(Compare::unchanged_since(&kv.key, kv.mod_revision));
    let response = txn.then_do(client.put(&kv.key, new).keep_lease()).await?;
    ensure!(
        response.succeeded,
        "somebody has changed or deleted the key during the edit, so nothing was written"
    );
    Ok(Some(response.revision))
}

async fn run_editor(file: &Path) -> Result<()> {
    let chosen = EDITOR_VARIABLES
        .into_iter()
        .filter_map(std::env::var_os)
        .find(|editor| !editor.is_empty());
    let editor = chosen.unwrap_or_else(|| DEFAULT_EDITOR.into());
    // As with git, the variable is a shell command, such as `code --wait`.
    let script = [editor.as_os_str(), OsStr::new(r#""$1""#)].join(OsStr::new(" "));
    let status = Command::new("/bin/sh")
        .arg("-c")
        .arg(script)
        .arg("editor")
        .arg(file)
        .status()
        .await;
    match status.context("cannot run the editor with /bin/sh")? {
        status if status.success() => Ok(()),
        status => bail!("the editor {editor:?} has ended with {status}, so nothing was written"),
    }
}

/// Removes a byte order mark, carriage returns and a final line break, unless the old value had them.
fn without_habits_of_editors(saved: &str, old: &str) -> String {
    const BYTE_ORDER_MARK: char = '\u{feff}';
    let text = saved
        .strip_prefix(BYTE_ORDER_MARK)
        .filter(|_| !old.starts_with(BYTE_ORDER_MARK))
        .unwrap_or(saved);
    let text = if old.contains('\r') {
        text.to_owned()
    } else {
        text.replace("\r\n", "\n")
    };
    let without_break = text
        .strip_suffix("\r\n")
        .filter(|_| !old.ends_with('\r'))
        .or_else(|| text.strip_suffix('\n'));
    without_break
        .filter(|_| !old.ends_with('\n'))
        .unwrap_or(&text)
        .to_owned()
}

#[test]
fn a_saved_file_keeps_the_form_of_the_old_value() {
    for (old, saved, new) in [
        ("blue", "blue\n", "blue"),
        ("a\nb", "\u{feff}a\r\nc\r\n", "a\nc"),
        ("a: 1\n", "a: 2\n", "a: 2\n"),
        ("\u{feff}a\r\n", "\u{feff}b\r\n", "\u{feff}b\r\n"),
        ("blue", "red\n\n", "red\n"),
        ("a\r", "a\r\n", "a\r"),
    ] {
        assert_eq!(without_habits_of_editors(saved, old), new);
    }
}
