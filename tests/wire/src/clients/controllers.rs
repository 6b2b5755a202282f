//! Tests the controller library as a service uses it. Each story gets a member from the library's own test kit.

mod caches;
pub mod demo;
mod failures;
mod leaders;
mod managers;
mod owners;
mod registrations;
mod writes;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use mainstay_client::controller::{Action, Controller, Metrics, back_off};
use mainstay_client::prometheus_client::{encoding::text::encode, registry::Registry};
use mainstay_client::resource::{Object, Resource};
use mainstay_client::testing::Member;
use mainstay_client::{Client, Error};
use tokio::task::JoinSet;

use super::mainstay_client::{poll, wait_for};
use crate::support::case::{Case, case};
use crate::support::options::{Flags, Options};

/// No lease with this TTL expires during a test.
const LONG: Duration = Duration::from_secs(600);

macro_rules! kind {
    ($name:ident, $kind:literal) => {
        #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
        struct $name {
            to: String,
        }

        mainstay_client::impl_resource!($name, kind: $kind, status: String, format: Yaml);

        impl From<&str> for $name {
            fn from(to: &str) -> $name {
                $name { to: to.to_owned() }
            }
        }
    };
}
kind!(Site, "sites");
kind!(Route, "routes");

pub fn cases(flags: &Flags) -> Vec<Case> {
    let mut cases = Vec::new();
    macro_rules! stories {
        ($programs:expr; $($story:path),* $(,)?) => {
            $(for &is_etcd in $programs {
                let name = format!("{}{}", stringify!($story), if is_etcd { " on etcd" } else { "" });
                cases.push(case(name, async move |options: &Options| {
                    let program = if is_etcd { options.etcd() } else { options.subject.clone() };
                    $story(&mut Member::start_program(program).await?).await
                }));
            })*
        };
    }
    stories!(&[false, true];
        caches::objects_are_decoded_once,
        caches::an_index_follows_whole_transactions,
        caches::filters_and_selectors_leave_out_reconciles,
        caches::readers_of_one_object_do_not_overwrite_each_other,
        caches::a_change_during_a_reconcile_reaches_it_through_an_index,
        failures::a_typo_is_reported_and_the_object_stays_managed,
        failures::a_typo_in_a_watched_kind_is_reported,
        failures::panics_are_retried,
        failures::hangs_are_shown_or_retried,
        failures::a_denial_names_the_user_and_the_keys,
        leaders::controllers_share_an_election,
        managers::controllers_share_one_watch,
        managers::a_deposed_manager_enters_the_election_again,
        managers::probes_and_metrics_are_served,
        owners::children_end_with_their_owner,
        owners::children_end_although_no_controller_ran,
        owners::children_match_the_wanted_set,
        owners::children_wait_for_finalizers,
        owners::no_child_is_created_twice_or_without_a_collector,
        registrations::an_object_is_registered_again,
        registrations::a_process_that_is_cut_off_loses_its_work_and_returns,
        registrations::a_name_is_not_taken_from_a_live_process,
        writes::create_refuses_an_object_that_is_being_deleted,
        writes::an_equal_child_is_not_written_again,
        writes::a_batch_changes_all_or_nothing,
        writes::a_new_spec_keeps_the_lease_and_the_owner,
    );
    stories!(&[false];
        leaders::a_restore_revives_no_leadership,
        leaders::a_restore_leaves_one_owner_of_a_lock,
        leaders::an_owner_learns_of_a_restore_before_its_watch,
        leaders::a_restore_spares_the_leader_of_its_backup,
        leaders::a_frozen_leader_cannot_write_after_a_restore,
        owners::a_restore_brings_back_owner_and_child,
    );
    cases.extend(flags.seeds().map(|seed| {
        case(
            format!("demo, seed {seed}"),
            async move |options: &Options| demo::run(options, seed).await,
        )
    }));
    cases
}

/// Dropping it cancels the controller.
type Running = JoinSet<Result<(), Error>>;

/// Runs a controller that copies the spec of each object into its status.
fn echo(client: &Client, controller: Controller<Site>) -> Running {
    JoinSet::from_iter([controller.run(echo_spec, back_off, Arc::new(client.clone()))])
}

async fn echo_spec(site: Arc<Object<Site>>, client: Arc<Client>) -> Result<Action, Error> {
    client
        .resources()
        .update_status(&site, site.spec.to.clone())
        .await?;
    Ok(Action::AwaitChange)
}

async fn do_nothing<R: Resource>(_: Arc<Object<R>>, _: Arc<()>) -> Result<Action, Error> {
    Ok(Action::AwaitChange)
}

fn idle<R: Resource>(controller: Controller<R>) -> Running {
    JoinSet::from_iter([controller.run(do_nothing, back_off, Arc::new(()))])
}

async fn get<R: Resource>(client: &Client, name: &str) -> Result<Object<R>> {
    client
        .resources()
        .get(name)
        .await?
        .ok_or_else(|| anyhow::anyhow!("{name} does not exist"))
}

async fn until(what: &str, is_true: impl Fn() -> bool) -> Result<()> {
    poll(what, async || Ok(is_true().then_some(()))).await
}

async fn until_status(client: &Client, name: &str, status: &str) -> Result<()> {
    let sites = client.resources::<Site>();
    let has_it = sites.wait_for(name, |site| {
        site.is_some_and(|site| site.status.as_deref() == Some(status))
    });
    wait_for(&format!("the status {status} of {name}"), has_it).await??;
    Ok(())
}

async fn keys(client: &Client, prefix: &str) -> Result<Vec<String>> {
    let found = client.get(prefix).prefix().keys_only().await?;
    Ok(found
        .kvs
        .iter()
        .map(|kv| String::from_utf8_lossy(&kv.key).into_owned())
        .collect())
}

async fn until_keys(client: &Client, prefix: &str, expected: &[&str]) -> Result<()> {
    let what = format!("the keys {expected:?} below {prefix:?}");
    poll(&what, async || {
        Ok((keys(client, prefix).await? == expected).then_some(()))
    })
    .await
}

/// The value of the sample that begins with `name`.
fn sample(page: &str, name: &str) -> Option<f64> {
    page.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

fn metric(metrics: &Metrics, name: &str) -> f64 {
    let (mut registry, mut page) = (Registry::default(), String::new());
    metrics.register(&mut registry);
    encode(&mut page, &registry).unwrap();
    sample(&page, name).unwrap()
}

/// The body and the status code of an HTTP GET.
async fn http_get(address: &str, path: &str) -> Result<(u16, String)> {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut stream = tokio::net::TcpStream::connect(address.trim_start_matches("http://")).await?;
    stream
        .write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())
        .await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    Ok((
        head.split(' ').nth(1).unwrap_or_default().parse()?,
        body.to_owned(),
    ))
}
