//! Keeps the label `mainstay.dev/role` of each pod up to date.
//!
//! For each running pod, a task reads the stream of role changes from the member and patches the label immediately. The
//! patch also triggers a reconcile of the cluster. For a short time, the label can be wrong. That is harmless, because every
//! member accepts every request.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, pin_mut};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PatchParams};
use kube::runtime::watcher::Event;
use kube::runtime::{WatchStreamExt, watcher as watch_objects};
use kube::{Api, Client, ResourceExt};
use mainstay_operator_member::member_info::{self, MemberInfo, Role};
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::sleep;

use crate::reconciler::{labels, watches};

/// The field manager of the label. It owns no other fields.
const MANAGER: &str = "mainstay-operator-roles";
/// The delay before a stream is opened again or a patch is retried.
const RETRY: Duration = Duration::from_millis(250);
/// Replaces `RETRY` for a member that has not answered for longer than `STARTUP_TIME`. This delay is still short, because the
/// member may become the leader as soon as it is back.
const SLOW_RETRY: Duration = Duration::from_secs(2);
const STARTUP_TIME: Duration = Duration::from_secs(60);
/// How long [`Roles::freeze_label`] keeps a label. One reconcile takes much less time.
const FREEZE_TIME: Duration = Duration::from_secs(1);

/// The tasks that follow the roles of pods.
#[derive(Clone)]
pub struct Roles(Arc<Shared>);

type LeaderSender = watch::Sender<Option<Leader>>;

struct Shared {
    client: Client,
    /// The task of each pod, by uid.
    tasks: Mutex<HashMap<String, PodTask>>,
    /// The leader of each cluster, by namespace and name.
    leaders: Mutex<HashMap<(String, String), LeaderSender>>,
}

struct PodTask {
    namespace: String,
    address: IpAddr,
    handle: AbortHandle,
    frozen_at: FrozenAt,
}

/// When the label of a pod was last frozen.
type FrozenAt = Arc<Mutex<Option<Instant>>>;

/// The pod that gets the label `leader`. Another pod needs a higher term to replace it.
///
/// The operator forgets the leader when its pod no longer leads or has ended. Otherwise the old term would block the leader of
/// a new cluster with the same name, or of a cluster with restored volumes: such clusters start in a lower term.
#[derive(Debug, PartialEq, Eq)]
struct Leader {
    /// The uid of the pod.
    uid: String,
    term: u64,
}

/// What a task must know about its pod.
struct WatchedPod {
    uid: String,
    name: String,
    namespace: String,
    socket: SocketAddr,
    /// The leader of the pod's cluster.
    leader: watch::Sender<Option<Leader>>,
    frozen_at: FrozenAt,
}

impl WatchedPod {
    fn is_label_frozen(&self) -> bool {
        let frozen_at = *self.frozen_at.lock();
        frozen_at.is_some_and(|frozen_at| frozen_at.elapsed() < FREEZE_TIME)
    }

    /// Updates the leader of the cluster after the pod has sent `info`, or has stopped answering.
    fn update_leader(&self, info: Option<&MemberInfo>) {
        self.leader
            .send_if_modified(|leader| update_leader(leader, &self.uid, info));
    }
}

impl Drop for WatchedPod {
    fn drop(&mut self) {
        self.update_leader(None);
    }
}

impl Roles {
    pub fn new(client: Client) -> Roles {
        Roles(Arc::new(Shared {
            client,
            tasks: Mutex::default(),
            leaders: Mutex::default(),
        }))
    }

    /// Starts a task for each running pod, and stops the task when the pod has ended. Runs until the watch ends.
    pub async fn run(&self, pods: Api<Pod>) {
        let config = watches::object_config().labels(&labels::selector());
        let namespace = pods.namespace().map(str::to_owned);
        let changes = watch_objects(pods, config).default_backoff();
        pin_mut!(changes);
        let mut listed = HashSet::new();
        loop {
            match changes.try_next().await {
                Ok(Some(event)) => self.handle(event, namespace.as_deref(), &mut listed),
                Ok(None) => return,
                Err(error) => tracing::warn!(%error, "cannot watch pods"),
            }
        }
    }

    /// Handles an event of the watch for `namespace`; `None` means all namespaces. `listed` collects the uids of the pods
    /// between `Init` and `InitDone`.
    fn handle(&self, event: Event<Pod>, namespace: Option<&str>, listed: &mut HashSet<String>) {
        match event {
            Event::Apply(pod) => self.update(&pod),
            Event::Delete(pod) => self.forget(&pod.uid().unwrap_or_default()),
            Event::Init => listed.clear(),
            Event::InitApply(pod) => {
                listed.extend(pod.uid());
                self.update(&pod);
            }
            // A pod that was deleted while the watch was broken has no event. It is only missing from the new list.
            Event::InitDone => {
                let is_deleted = |uid: &String, task: &mut PodTask| {
                    namespace.is_none_or(|name| name == task.namespace) && !listed.contains(uid)
                };
                for (_, task) in self.0.tasks.lock().extract_if(is_deleted) {
                    task.handle.abort();
                }
            }
        }
    }

    /// Pauses updates of the role label of a pod that the operator is about to delete. The pause ends when the member stops,
    /// or after [`FREEZE_TIME`].
    ///
    /// After each change of a pod, the kubelet handles no other change of that pod until it has listed the containers again,
    /// which it does once a second. A leader that steps down changes its role twice. Two patches of its label would delay
    /// SIGTERM by up to two seconds.
    pub fn freeze_label(&self, uid: &str) {
        if let Some(task) = self.0.tasks.lock().get(uid) {
            *task.frozen_at.lock() = Some(Instant::now());
        }
    }

    /// Starts the task of a running pod, if it has none. Ends the task of a pod that does not run.
    fn update(&self, pod: &Pod) {
        let Some(uid) = pod.uid() else { return };
        let running_address = pod.status.as_ref().and_then(|status| {
            let address = status.pod_ip.as_ref()?.parse::<IpAddr>().ok()?;
            (status.phase.as_deref() == Some("Running")).then_some(address)
        });
        let cluster = pod.labels().get(labels::INSTANCE);
        let (Some(address), Some(cluster)) = (running_address, cluster) else {
            return self.forget(&uid);
        };
        let mut tasks = self.0.tasks.lock();
        if tasks
            .get(&uid)
            .is_some_and(|task| task.address == address && !task.handle.is_finished())
        {
            return;
        }
        let namespace = pod.namespace().unwrap_or_default();
        let key = (namespace.clone(), cluster.clone());
        let leader = self.0.leaders.lock().entry(key).or_default().clone();
        let frozen_at = FrozenAt::default();
        let target = WatchedPod {
            uid: uid.clone(),
            name: pod.name_any(),
            namespace,
            socket: SocketAddr::new(address, labels::METRICS_PORT),
            leader,
            frozen_at: frozen_at.clone(),
        };
        let label = pod.labels().get(labels::ROLE).cloned();
        let task = PodTask {
            namespace: target.namespace.clone(),
            address,
            handle: tokio::spawn(follow(self.0.client.clone(), target, label)).abort_handle(),
            frozen_at,
        };
        if let Some(old) = tasks.insert(uid, task) {
            old.handle.abort();
        }
    }

    fn forget(&self, uid: &str) {
        if let Some(task) = self.0.tasks.lock().remove(uid) {
            task.handle.abort();
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        for task in self.tasks.get_mut().values() {
            task.handle.abort();
        }
    }
}

/// Keeps the label of one pod up to date while the pod runs.
async fn follow(client: Client, pod: WatchedPod, mut label: Option<String>) {
    let api: Api<Pod> = Api::namespaced(client, &pod.namespace);
    let mut last_answer = Instant::now();
    loop {
        let end_reason = match member_info::watch(pod.socket).await {
            Ok(stream) => {
                let stream = stream.boxed();
                let end_reason = apply_changes(&api, &pod, stream, &mut label).await;
                last_answer = Instant::now();
                end_reason
            }
            Err(error) => error.to_string(),
        };
        tracing::debug!(
            pod = pod.name,
            reason = end_reason,
            "the stream of roles ended"
        );
        // A member that does not answer has no role.
        set_label(&api, &pod, None, &mut label).await;
        pod.update_leader(None);
        let is_starting = last_answer.elapsed() < STARTUP_TIME;
        sleep(if is_starting { RETRY } else { SLOW_RETRY }).await;
    }
}

/// Applies each change until the stream ends. Returns the reason for the end.
async fn apply_changes(
    api: &Api<Pod>,
    pod: &WatchedPod,
    mut stream: futures::stream::BoxStream<
        'static,
        Result<MemberInfo, mainstay_operator_member::Error>,
    >,
    label: &mut Option<String>,
) -> String {
    let mut leader = pod.leader.subscribe();
    let mut last_info: Option<MemberInfo> = None;
    let mut is_applied = true;
    loop {
        tokio::select! {
            () = sleep(RETRY), if !is_applied => {}
            line = stream.next() => match line {
                Some(Ok(info)) => {
                    pod.update_leader(Some(&info));
                    last_info = Some(info);
                }
                Some(Err(error)) => return error.to_string(),
                None => return "the member has stopped".to_owned(),
            },
            changed = leader.changed() => if changed.is_err() {
                return "the cluster is gone".to_owned();
            },
        }
        let Some(info) = &last_info else { continue };
        let role = role(info, leader.borrow_and_update().as_ref(), &pod.uid);
        is_applied = !pod.is_label_frozen() && set_label(api, pod, role, label).await;
    }
}

/// Updates the leader of a cluster after one of its pods has sent `info`, or has stopped answering. Only a pod with a higher
/// term replaces the leader. If a pod is ignored now, it can still become the leader after the old leader is forgotten, because
/// members send their state again every ten seconds. Returns true if the leader has changed.
fn update_leader(leader: &mut Option<Leader>, uid: &str, info: Option<&MemberInfo>) -> bool {
    let leader_info = info.filter(|info| info.role == Role::Leader);
    let new = match (leader_info, leader.as_ref()) {
        (Some(info), Some(other)) if other.uid != uid && other.term >= info.term => return false,
        (None, Some(other)) if other.uid != uid => return false,
        (info, _) => info.map(|info| Leader {
            uid: uid.to_owned(),
            term: info.term,
        }),
    };
    let has_changed = *leader != new;
    *leader = new;
    has_changed
}

/// The role label for a pod. Only one pod may have the label `leader`, so a member that still claims to lead in an old term
/// gets `follower`.
fn role(info: &MemberInfo, leader: Option<&Leader>, uid: &str) -> Option<&'static str> {
    match info.role {
        Role::Leader if leader.is_none_or(|leader| leader.uid != uid) => Role::Follower.label(),
        role => role.label(),
    }
}

/// Patches the pod if `role` differs from its current `label`. Returns false if the patch failed.
async fn set_label(
    api: &Api<Pod>,
    pod: &WatchedPod,
    role: Option<&str>,
    label: &mut Option<String>,
) -> bool {
    if label.as_deref() == role {
        return true;
    }
    // The uid prevents a patch to a newer pod of the same name.
    let patch = json!({"metadata": {"uid": pod.uid, "labels": {labels::ROLE: role}}});
    let params = PatchParams {
        field_manager: Some(MANAGER.to_owned()),
        ..PatchParams::default()
    };
    match api
        .patch_metadata(&pod.name, &params, &Patch::Merge(&patch))
        .await
    {
        Ok(_) => *label = role.map(str::to_owned),
        Err(error) => tracing::debug!(pod = pod.name, %error, "cannot set the role label"),
    }
    label.as_deref() == role
}

#[cfg(test)]
mod tests {
    use mainstay_ids::{ClusterId, MemberId};

    use super::*;

    fn info(role: Role, term: u64) -> MemberInfo {
        MemberInfo {
            id: MemberId(1),
            name: String::new(),
            cluster_id: ClusterId(1),
            role,
            term,
            log: None,
            incarnation: None,
        }
    }

    /// The label of a pod after it has sent this role and term.
    fn label(
        leader: &mut Option<Leader>,
        uid: &str,
        sent_role: Role,
        term: u64,
    ) -> Option<&'static str> {
        let info = info(sent_role, term);
        update_leader(leader, uid, Some(&info));
        role(&info, leader.as_ref(), uid)
    }

    #[test]
    fn a_leader_of_an_old_term_is_a_follower() {
        let mut leader = None;
        assert_eq!(label(&mut leader, "a", Role::Leader, 2), Some("leader"));
        assert_eq!(label(&mut leader, "b", Role::Leader, 3), Some("leader"));
        let old = info(Role::Leader, 2);
        assert_eq!(role(&old, leader.as_ref(), "a"), Some("follower"));
        assert_eq!(label(&mut leader, "a", Role::Leader, 2), Some("follower"));
        assert_eq!(label(&mut leader, "c", Role::Learner, 2), Some("learner"));
        assert_eq!(label(&mut leader, "c", Role::None, 3), None);
        assert_eq!(label(&mut leader, "b", Role::Leader, 4), Some("leader"));
    }

    #[test]
    fn a_new_cluster_with_the_same_name_gets_a_leader_despite_its_lower_term() {
        let mut leader = None;
        assert_eq!(label(&mut leader, "old", Role::Leader, 40), Some("leader"));
        assert!(!update_leader(&mut leader, "other", None));
        assert!(update_leader(&mut leader, "old", None), "the pod has ended");
        assert_eq!(label(&mut leader, "new", Role::Leader, 1), Some("leader"));
    }

    #[tokio::test]
    async fn a_pod_that_is_missing_from_a_new_list_is_forgotten() {
        let pod = |uid: &str| {
            let pod = json!({
                "metadata": {"uid": uid, "name": uid, "namespace": "n", "labels": {labels::INSTANCE: "db"}},
                "status": {"phase": "Running", "podIP": "127.0.0.1"},
            });
            Event::InitApply(serde_json::from_value(pod).unwrap())
        };
        let (client, _) = crate::reconciler::fake_api::client(|_, _| (200, json!({})));
        let (roles, mut listed) = (Roles::new(client), HashSet::new());
        let first_list = [Event::Init, pod("a"), pod("b"), Event::InitDone];
        let second_list = [Event::Init, pod("b"), Event::InitDone];
        for event in first_list.into_iter().chain(second_list) {
            roles.handle(event, Some("n"), &mut listed);
        }
        // The list of another namespace says nothing about these pods.
        for event in [Event::Init, Event::InitDone] {
            roles.handle(event, Some("other"), &mut HashSet::new());
        }
        assert_eq!(Vec::from_iter(roles.0.tasks.lock().keys()), ["b"]);
    }

    #[test]
    fn the_leader_is_forgotten_when_the_task_of_its_pod_ends() {
        let pod = WatchedPod {
            uid: "a".to_owned(),
            name: "db-0".to_owned(),
            namespace: "default".to_owned(),
            socket: SocketAddr::from(([127, 0, 0, 1], labels::METRICS_PORT)),
            leader: watch::Sender::default(),
            frozen_at: FrozenAt::default(),
        };
        let leader = pod.leader.subscribe();
        pod.update_leader(Some(&info(Role::Leader, 40)));
        assert_eq!(leader.borrow().as_ref().map(|leader| leader.term), Some(40));
        drop(pod);
        assert_eq!(*leader.borrow(), None);
    }
}
