use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use mainstay_proto::authpb::permission::Type;

use super::fixture::{self, Fixture};
use super::rpc::{self, CallResult};
use crate::operations::snapshot::Product;
use crate::support::options::Options;

/// Number of concurrent guesses, and how long they continue.
const CLIENTS: usize = 32;
const DURATION: Duration = Duration::from_secs(6);
/// The limit of failed logins.
const LIMIT: &str = "--auth-attempts-per-minute=10";
/// `LIMIT` allows ten guesses at the start, and then one more in each such interval.
const GUESS_INTERVAL: Duration = Duration::from_secs(6);
/// Each client guesses at least this often, however slow the machine is.
const GUESSES_MIN: usize = 8;
/// With `--timed`, the limit for a login and a read of another user.
const LOGIN_MAX: Duration = Duration::from_secs(7);

/// The member refuses most password guesses before it hashes them. Meanwhile other users can log in
/// and work, and the member stays leader.
pub async fn run(options: &Options) -> Result<()> {
    // The default bcrypt cost, because this test is about the CPU time.
    let plan = fixture::plan(options, Product::Mainstay, &["--bcrypt-cost=10", LIMIT]);
    let fixture = Fixture::open(&plan).await?;
    fixture.add_user("victim", &[]).await?;
    let permissions = [(Type::Read, "a", "c")];
    fixture.add_user("friend", &permissions).await?;
    let term_before = fixture.member_status().await?.raft_term;
    let started_at = Instant::now();
    let until = started_at + DURATION;
    let guess = |number: usize| {
        let channel = fixture.channel.clone();
        async move {
            let (mut hashed, mut refused) = (0, 0);
            while Instant::now() < until || hashed + refused < GUESSES_MIN {
                let call =
                    rpc::authenticate("victim", &format!("guess-{number}-{}", hashed + refused));
                match rpc::call(&channel, None, &call).await?.result {
                    CallResult::Refused(_, text) if text.contains("too many requests") => {
                        refused += 1
                    }
                    CallResult::Refused(_, text) if text.contains("authentication failed") => {
                        hashed += 1;
                    }
                    other => anyhow::bail!("unexpected result of a password guess: {other:?}"),
                }
            }
            Ok((hashed, refused))
        }
    };
    let guesses = futures::future::try_join_all((0..CLIENTS).map(guess));
    let (guesses, longest_login) = tokio::join!(guesses, log_in_and_read(&fixture, until));
    let (hashed, refused) = guesses?
        .into_iter()
        .fold((0, 0), |sum, one: (usize, usize)| {
            (sum.0 + one.0, sum.1 + one.1)
        });
    let longest_login = longest_login?;
    let intervals = started_at.elapsed().div_duration_f64(GUESS_INTERVAL) as usize;
    ensure!(hashed <= 10 + intervals + 2, "{hashed} guesses were hashed");
    ensure!(refused > 10 * hashed, "only {refused} guesses were refused");
    let flags = &options.flags;
    flags.check_time("the slowest login", longest_login, LOGIN_MAX)?;
    let term_after = fixture.member_status().await?.raft_term;
    ensure!(term_after == term_before, "the member lost its leadership");
    Ok(())
}

/// Until the deadline, repeatedly logs in as `friend` and reads a key. Returns the longest time that one login
/// and its read took together.
async fn log_in_and_read(fixture: &Fixture, until: Instant) -> Result<Duration> {
    let mut longest_login = Duration::ZERO;
    while Instant::now() < until {
        let started_at = Instant::now();
        let token = fixture.log_in("friend").await?;
        let range = rpc::range("a", "");
        fixture.expect_success(Some(&token), &range).await?;
        longest_login = longest_login.max(started_at.elapsed());
    }
    Ok(longest_login)
}
