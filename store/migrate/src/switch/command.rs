//! The stop command: what can be checked before the fence, and its processes.

use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::report::say;

const NO_SHELL: &str = "cannot run `sh`";
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs no part of the command.
pub async fn check(command: &str) -> Result<()> {
    let parsed = output("-nc", command).await?;
    ensure!(
        parsed.status.success(),
        "the stop command has a mistake: {}",
        String::from_utf8_lossy(&parsed.stderr).trim()
    );
    for question in volume_questions(command) {
        let answer = output("-c", &question).await?;
        ensure!(
            !String::from_utf8_lossy(&answer.stdout).contains("Delete"),
            "the stop command would delete the volumes of etcd, because its StatefulSet has `whenScaled: Delete`; set that to Retain"
        );
        if !answer.status.success() {
            say(format_args!(
                "note: cannot see whether the stop command deletes volumes: {}",
                String::from_utf8_lossy(&answer.stderr).trim()
            ));
        }
    }
    Ok(())
}

async fn output(flags: &str, script: &str) -> Result<Output> {
    let mut shell = Command::new("sh");
    shell
        .args([flags, script])
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let ended = timeout(CHECK_TIMEOUT, shell.output()).await;
    ended
        .with_context(|| format!("this check of the stop command hangs: {script}"))?
        .context(NO_SHELL)
}

/// For each plain `kubectl scale`, a `kubectl get` of the same object that prints what happens to its volumes.
fn volume_questions(command: &str) -> Vec<String> {
    let question = |part: &str| {
        let mut words = part.split_whitespace();
        let mut kept = vec![
            words
                .next()
                .filter(|program| program.ends_with("kubectl"))?,
        ];
        while let Some(word) = words.next().filter(|word| !word.contains(['>', '<'])) {
            match word.split('=').next()? {
                "--replicas" | "--current-replicas" | "--timeout" if !word.contains('=') => {
                    words.next();
                }
                "--replicas" | "--current-replicas" | "--timeout" | "--all" => {}
                _ => kept.push(word),
            }
        }
        // Any other word before the verb could be another verb.
        let is_flag = |word: &str| word.starts_with(['-', '$']);
        let verb = 1 + kept.windows(2).position(|pair| {
            matches!(pair, [before, word] if !is_flag(word) && (!before.starts_with('-') || before.contains('=')))
        })?;
        *kept.get_mut(verb).filter(|word| **word == "scale")? = "get";
        Some(format!("{} -o 'jsonpath={{..whenScaled}}'", kept.join(" ")))
    };
    let joined = command.replace("\\\n", " ");
    let parts = joined.split(['&', ';', '|', '\n']);
    parts
        .filter(|part| !part.contains(['(', '`']))
        .filter_map(question)
        .collect()
}

/// A command that outlives its switch could stop etcd after a cancel. So a second shell kills their process group when its
/// input ends without a line, which also happens if this process is killed.
#[derive(Default)]
pub struct Processes(Option<Child>);

impl Processes {
    pub async fn run(&mut self, command: &str) -> Result<()> {
        let mut reaper = Command::new("sh");
        reaper
            .args(["-c", "trap '' TTIN TTOU; read line || kill -s KILL 0"])
            .stdin(Stdio::piped());
        #[cfg(unix)]
        reaper.process_group(0);
        self.0 = Some(reaper.spawn().context(NO_SHELL)?);
        let mut shell = Command::new("sh");
        // Outside the terminal's group, a prompt must fail instead of suspending the command.
        shell
            .args(["-c", "trap '' TTIN TTOU; exec sh -c \"$0\"", command])
            .stdin(Stdio::null());
        #[cfg(unix)]
        shell.process_group(
            self.0
                .as_ref()
                .and_then(Child::id)
                .context("`sh` has ended")?
                .try_into()?,
        );
        let status = shell.status().await.context(NO_SHELL)?;
        ensure!(
            status.success(),
            "the stop command has failed with {status}"
        );
        Ok(())
    }

    /// What the command has left in the background may go on.
    pub async fn release(&mut self) -> Result<()> {
        if let Some(input) = self.0.as_mut().and_then(|reaper| reaper.stdin.as_mut()) {
            input
                .write_all(b"\n")
                .await
                .context("the stop command has killed its process group")?;
        }
        Ok(())
    }

    pub async fn kill(self) -> Result<()> {
        if let Some(mut reaper) = self.0 {
            // This closes the input.
            reaper
                .wait()
                .await
                .context("cannot kill the stop command")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_kubectl_scale_becomes_a_question() {
        for (command, expected) in [
            (
                "kubectl --context=a -n b scale statefulset etcd --replicas=0 && kubectl delete pods -l app=etcd",
                Some("kubectl --context=a -n b get statefulset etcd"),
            ),
            (
                "true; /bin/kubectl $AT scale --replicas 0 \\\n sts/etcd >/dev/null",
                Some("/bin/kubectl $AT get sts/etcd"),
            ),
            ("kubectl delete pods -n scale etcd-0", None),
            ("kubectl -n scale delete pods etcd-0", None),
            ("kubectl scale sts $(stop) --replicas=0", None),
            ("ssh a kubectl scale sts etcd --replicas=0", None),
        ] {
            let expected = expected.map(|line| format!("{line} -o 'jsonpath={{..whenScaled}}'"));
            assert_eq!(
                volume_questions(command),
                Vec::from_iter(expected),
                "{command}"
            );
        }
    }
}
