//! Runs the programs of the last release that `cargo xtask last-release` has compiled against today's client library. They must
//! pass the checks of today's programs.

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::Result;

use super::computer::{self, Computer};
use super::controller;
use super::examples::{README_PROGRAMS, STORE, follow_texts, readme};
use crate::clients::controllers::demo;
use crate::clients::mainstay_client::{Fixture, examples};
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::{Flags, Options};

const DEMO_SEED: u64 = 1;
const CLIENT_PAGE: &str = "docs/use/client.md";
/// That page does not show the output of its program.
const CLIENT_STEPS: &str = r#"
```sh
cargo run
```

```text
b"greeting" = b"hello"
```
"#;

/// The folder with the files of the release and their programs.
fn folder() -> Result<PathBuf> {
    Ok(env::var("MAINSTAY_LAST_RELEASE")?.into())
}

pub fn cases(_flags: &Flags) -> Vec<Case> {
    let pages = [
        Case::new(CLIENT_PAGE, client_page),
        Case::new(controller::PAGE, |options| {
            let page = folder()?.join(controller::PAGE);
            controller::run_replicas(
                options,
                &fs::read_to_string(&page)?,
                &page.with_extension(""),
            )
        }),
    ];
    let can_follow = computer::is_possible();
    pages
        .into_iter()
        .map(|page| page.needs("network namespaces", can_follow))
        .chain([
            case("the examples", run_examples),
            case("the demo", run_demo),
        ])
        .map(|case| case.needs("`cargo xtask last-release`", folder().is_ok()))
        .collect()
}

fn client_page(options: &Options) -> Result<()> {
    let computer = Computer::new(options, README_PROGRAMS)?;
    computer.set_crate(&folder()?.join(Path::new(CLIENT_PAGE).with_extension("")))?;
    follow_texts(
        &computer,
        &[readme(STORE)?, (CLIENT_PAGE, CLIENT_STEPS.to_owned())],
    )
}

async fn run_examples(options: &Options) -> Result<()> {
    let options = &Options {
        examples: folder()?.join("examples"),
        ..options.clone()
    };
    let cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
    examples::all_of(&Fixture { options, cluster }, &folder()?).await
}

async fn run_demo(options: &Options) -> Result<()> {
    demo::run_program(options, folder()?.join("mainstay-fleet"), DEMO_SEED).await
}
