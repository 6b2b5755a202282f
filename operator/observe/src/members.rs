//! Asks the members for their member list and for the state of each one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt};
use mainstay_ids::MemberId;
use mainstay_operator_member::cluster::MemberList;
use mainstay_operator_member::maintenance::Status;
use mainstay_operator_member::member_info::{self, MemberInfo};
use mainstay_operator_member::metrics::{self, Metrics};
use mainstay_operator_member::{Address, Credentials, Error, Member, probe_port};
use mainstay_operator_plan::observed::Probe;

/// The time limit of requests to a pod that is being deleted. Its IP address can disappear at any moment, and then nothing
/// answers. With the usual time limits, the operator would notice the replacement pod several seconds too late.
const STOPPING_POD_TIMEOUT: Duration = Duration::from_secs(1);

/// A pod that may run a member.
#[derive(Clone, Debug)]
pub struct MemberPod {
    pub ordinal: u32,
    /// Address of the client port.
    pub client_address: SocketAddr,
    /// Address of the probe port.
    pub probe_address: SocketAddr,
    /// The name that the member's certificate must have.
    pub host: String,
    /// Whether the pod is being deleted.
    pub is_stopping: bool,
}

/// The responses of one pod. Each request can fail independently of the others.
#[derive(Debug)]
pub struct MemberResponses {
    /// The connection to the member.
    pub member: Result<Member, String>,
    pub status: Result<Status, String>,
    /// `Ok(None)` if the process has answered that it runs no member.
    pub info: Result<Option<MemberInfo>, String>,
    /// Why the member is not ready. `Ok(None)` if it is ready.
    pub unready_reason: Result<Option<String>, String>,
    pub metrics: Result<Metrics, String>,
    /// Whether the pod is being deleted.
    pub is_stopping: bool,
}

/// Asks all pods in parallel.
pub async fn ask(
    pods: &[MemberPod],
    credentials: Option<&Credentials>,
) -> BTreeMap<u32, MemberResponses> {
    let responses = pods.iter().map(|pod| async move {
        let (probe, is_stopping) = (pod.probe_address, pod.is_stopping);
        let (connection, info, unready_reason, metrics) = tokio::join!(
            limit_if_stopping(is_stopping, connect(pod, credentials)),
            limit_if_stopping(is_stopping, read_info(probe)),
            limit_if_stopping(is_stopping, readiness(probe)),
            limit_if_stopping(is_stopping, metrics::read(probe).map_err(to_text)),
        );
        let (member, status) = match connection {
            Ok((member, status)) => (Ok(member), status),
            Err(reason) => (Err(reason.clone()), Err(reason)),
        };
        let response = MemberResponses {
            member,
            status,
            info: info.and_then(|info| consistent_info(info, &unready_reason)),
            unready_reason,
            metrics,
            is_stopping,
        };
        (pod.ordinal, response)
    });
    join_all(responses).await.into_iter().collect()
}

/// Runs a request. For a pod that is being deleted, it fails after [`STOPPING_POD_TIMEOUT`].
async fn limit_if_stopping<T>(
    is_stopping: bool,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    if !is_stopping {
        return request.await;
    }
    let response = tokio::time::timeout(STOPPING_POD_TIMEOUT, request).await;
    response.map_err(|_| "the pod is being deleted and does not respond".to_owned())?
}

/// Connects to the member and reads its status.
async fn connect(
    pod: &MemberPod,
    credentials: Option<&Credentials>,
) -> Result<(Member, Result<Status, String>), String> {
    let credentials = credentials.ok_or("the operator has no client certificate yet")?;
    let address = Address {
        socket: pod.client_address,
        host: pod.host.clone(),
    };
    let member = Member::connect(&address, credentials).await;
    let member = member.map_err(to_text)?;
    let status = member.status().await.map_err(to_text);
    Ok((member, status))
}

/// The response to `/member`.
enum InfoResponse {
    Member(MemberInfo),
    NoMember { reason: String },
}

async fn read_info(address: SocketAddr) -> Result<InfoResponse, String> {
    match member_info::read(address).await {
        Ok(info) => Ok(InfoResponse::Member(info)),
        Err(Error::Status {
            status: 503, text, ..
        }) => Ok(InfoResponse::NoMember { reason: text }),
        Err(error) => Err(error.to_string()),
    }
}

/// Accepts "no member" only if `/member` and `/readyz` give the same reason.
///
/// The state of the process can change between these two requests. For example, `/member` may respond while the process reads
/// its log, and `/readyz` a moment later, when the member is held. Together, these responses would describe an empty volume.
/// The report of an older member says nothing about the volume, and each response can name another member.
fn consistent_info(
    response: InfoResponse,
    unready_reason: &Result<Option<String>, String>,
) -> Result<Option<MemberInfo>, String> {
    match (response, unready_reason) {
        (InfoResponse::Member(info), _) => Ok(Some(info)),
        (InfoResponse::NoMember { reason }, Ok(Some(text))) if text.contains(&reason) => Ok(None),
        (InfoResponse::NoMember { .. }, Ok(text))
            if Probe::of_readiness(text.as_deref()).has_met_older_member() =>
        {
            Ok(None)
        }
        (InfoResponse::NoMember { reason }, _) => Err(format!(
            "/readyz does not confirm the response of /member: {reason}"
        )),
    }
}

async fn readiness(address: SocketAddr) -> Result<Option<String>, String> {
    let (status, body) = probe_port::get(address, "/readyz").await.map_err(to_text)?;
    let reason = String::from_utf8_lossy(&body).trim().to_owned();
    Ok((!status.is_success()).then_some(reason))
}

/// The member list, and whether a quorum has confirmed it. The error contains the last failure. `is_quorum_lost` says whether
/// the last reconcile found no quorum.
pub async fn list(
    responses: &BTreeMap<u32, MemberResponses>,
    is_quorum_lost: bool,
) -> Result<(MemberList, bool), String> {
    let mut reason = connection_error(responses);
    let member_list = |response: &MemberResponses, linearizable: bool| {
        let member = response.member.clone();
        limit_if_stopping(response.is_stopping, async move {
            member?.members(linearizable).await.map_err(to_text)
        })
    };
    // Ask the members in parallel and use the first list: a member without a quorum responds only after its timeout.
    let members = responses.values();
    let members = members.filter(|response| should_ask_linearizable(response, is_quorum_lost));
    let mut requests: FuturesUnordered<_> = members
        .map(|response| member_list(response, true))
        .collect();
    while let Some(outcome) = requests.next().await {
        match outcome {
            Ok(list) => return Ok((list, true)),
            Err(error) => reason = error,
        }
    }
    for response in responses.values() {
        if response.status.is_ok() {
            match member_list(response, false).await {
                Ok(list) => return Ok((list, false)),
                Err(error) => reason = error,
            }
        }
    }
    Err(reason)
}

/// Whether to ask a member for a list that a quorum has confirmed. During an election, the member responds as soon as there is
/// a new leader. But if the quorum is lost, every reconcile would wait for the timeout, and the clusters without a quorum
/// would delay all others. So while the quorum is lost, the operator asks only members that report a leader.
fn should_ask_linearizable(response: &MemberResponses, is_quorum_lost: bool) -> bool {
    let status = response.status.as_ref();
    status.is_ok_and(|status| status.leader != 0 || !is_quorum_lost)
}

/// The error of the first member whose status could not be read.
fn connection_error(responses: &BTreeMap<u32, MemberResponses>) -> String {
    let mut errors = responses
        .values()
        .filter_map(|response| response.status.as_ref().err());
    let first = errors.next().cloned();
    first.unwrap_or_else(|| "no member responds".to_owned())
}

/// The member id and the kind of each alarm in the status of a member. The status has each alarm as a text such as
/// `memberID:1 alarm:NOSPACE`, without `memberID` if the id is 0. Unlike the `Alarm` call, the status needs no quorum.
pub fn alarms(status: &Status) -> Vec<(MemberId, String)> {
    let texts = status.errors.iter();
    texts.filter_map(|text| alarm(text)).collect()
}

fn alarm(text: &str) -> Option<(MemberId, String)> {
    let value = |name: &str| {
        text.split_whitespace()
            .find_map(|word| word.strip_prefix(name))
    };
    let member = value("memberID:")
        .unwrap_or("0")
        .parse()
        .map(MemberId)
        .ok()?;
    Some((member, value("alarm:")?.to_owned()))
}

fn to_text(error: Error) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status_with(change: impl FnOnce(&mut Status)) -> Status {
        let mut status = Status::default();
        change(&mut status);
        status
    }

    #[tokio::test]
    async fn if_no_member_responds_the_error_of_the_first_one_is_returned() {
        let no_responses = BTreeMap::new();
        assert_eq!(
            list(&no_responses, false).await.unwrap_err(),
            "no member responds"
        );
        let failure = |error: &str| MemberResponses {
            member: Err(error.to_owned()),
            status: Err(error.to_owned()),
            info: Err(String::new()),
            unready_reason: Ok(None),
            metrics: Err(String::new()),
            is_stopping: false,
        };
        let responses = BTreeMap::from([(0, failure("wrong name")), (1, failure("refused"))]);
        assert_eq!(list(&responses, false).await.unwrap_err(), "wrong name");
    }

    #[tokio::test(start_paused = true)]
    async fn the_operator_waits_only_briefly_for_a_pod_that_is_being_deleted() {
        // This listener accepts connections and never responds.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = silent.local_addr().unwrap();
        let time_to_ask = async |is_stopping| {
            let pod = MemberPod {
                ordinal: 0,
                client_address: address,
                probe_address: address,
                host: "db-0".to_owned(),
                is_stopping,
            };
            let begin = tokio::time::Instant::now();
            assert!(ask(&[pod], None).await[&0].info.is_err());
            begin.elapsed()
        };
        assert_eq!(time_to_ask(true).await, STOPPING_POD_TIMEOUT);
        assert!(time_to_ask(false).await > STOPPING_POD_TIMEOUT);
    }

    #[test]
    fn responses_from_two_different_states_are_not_combined() {
        let held = Ok(Some(
            "[-]membership failed: the intent is to hold".to_owned(),
        ));
        let no_member = |reason: &str| InfoResponse::NoMember {
            reason: reason.to_owned(),
        };
        let same_state = consistent_info(no_member("the intent is to hold"), &held);
        assert!(matches!(same_state, Ok(None)));
        assert!(consistent_info(no_member("the member is reading its log"), &held).is_err());
        assert!(consistent_info(no_member("the member is catching up"), &Ok(None)).is_err());
        let older = Ok(Some("member b is too old\n\ncode: OlderMember".to_owned()));
        let other_member = consistent_info(no_member("member a is too old"), &older);
        assert!(matches!(other_member, Ok(None)));
    }

    #[test]
    fn only_members_with_a_leader_are_asked_while_the_quorum_is_lost() {
        let with_leader = |leader: MemberId| MemberResponses {
            member: Err(String::new()),
            status: Ok(status_with(|status| status.leader = leader.0)),
            info: Err(String::new()),
            unready_reason: Ok(None),
            metrics: Err(String::new()),
            is_stopping: false,
        };
        assert!(!should_ask_linearizable(&with_leader(MemberId::NONE), true));
        assert!(should_ask_linearizable(&with_leader(MemberId(7)), true));
        // An election may be in progress. The request then waits for the new leader.
        assert!(should_ask_linearizable(&with_leader(MemberId::NONE), false));
    }

    #[test]
    fn alarms_are_parsed_from_the_errors_of_a_status() {
        let status = status_with(|status| {
            status.errors = vec![
                "etcdserver: no leader".to_owned(),
                "memberID:10276657743932975437 alarm:NOSPACE ".to_owned(),
                "alarm:CORRUPT ".to_owned(),
            ];
        });
        let expected = [
            (MemberId(10_276_657_743_932_975_437), "NOSPACE".to_owned()),
            (MemberId::NONE, "CORRUPT".to_owned()),
        ];
        assert_eq!(alarms(&status), expected);
    }
}
