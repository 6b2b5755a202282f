//! What happens when a tool, and not a person, applies the chart. Each case has a release of its own.

use anyhow::Result;
use mainstay_harness::stage::Case;

use super::terminal::{Terminal, section};
use crate::provisioner::SIZED_CLASS;

pub const CASES: &[(&str, Case<Terminal>)] = &[
    ("gitops: a growth is rolled back", roll_back_growth),
    ("gitops: a full volume of backups", fill_backups),
    ("gitops: a wrong image is corrected", correct_image),
    ("gitops: no volumes, and a JWT key", run_without_volumes),
];

fn helm(release: &str) -> String {
    format!(
        "helm upgrade --install {release} charts/mainstay --reuse-values --set image.repository=mainstay"
    )
}

fn roll_back_growth(terminal: &Terminal) -> Result<()> {
    let helm = helm("grow");
    terminal.run(&format!("{helm} --set replicaCount=1 --wait"))?;
    let script = format!(
        "etcdctl put key value
        {helm} --set replicaCount=3 --wait
        helm rollback grow 1 --wait --wait-for-jobs
        kubectl wait pod/grow-mainstay-1 pod/grow-mainstay-2 --for delete --timeout 2m
        test $(etcdctl member list | wc -l) = 1
        test $(etcdctl get key --print-value-only) = value

        # The pods have the volumes of removed members.
        helm rollback grow 2 --wait
        test $(etcdctl member list | grep -c ', started,') = 3
        helm uninstall grow"
    );
    terminal.connected_to("grow", &script).map(drop)
}

fn fill_backups(terminal: &Terminal) -> Result<()> {
    let values = format!(
        "replicaCount=1,backup.enabled=true,backup.size=4Mi,backup.storageClass={SIZED_CLASS}"
    );
    terminal.run(&format!(
        "{} --set {values},backup.schedule=@yearly --wait",
        helm("full")
    ))?;
    let script = "head -c 1100000 /dev/urandom | etcdctl put key
        for job in a b c d; do
            kubectl create job $job --from cronjob/full-mainstay-backup
            kubectl wait job/$job --for condition=Complete --timeout 1m
            kubectl logs job/$job > $job.log
        done
        grep -x \"Deleted $(tail -n 1 a.log)\" d.log
        grep -x \"$(tail -n 1 c.log)\" d.log";
    terminal.connected_to("full", script)?;
    // The restored cluster has the writes of `b`, but not those of `d`.
    let script =         "kubectl delete statefulset/full-mainstay pvc/member-full-mainstay-0
        helm upgrade full charts/mainstay --reuse-values --set restore.file=$(tail -n 1 c.log) --wait --wait-for-jobs
        kubectl create job e --from cronjob/full-mainstay-backup
        kubectl wait job/e --for condition=Complete --timeout 1m
        kubectl logs job/e > e.log
        grep -x \"Deleted $(tail -n 1 b.log)\" e.log
        grep -x \"$(tail -n 1 d.log)\" e.log
        helm uninstall full";
    terminal.run(script).map(drop)
}

fn correct_image(terminal: &Terminal) -> Result<()> {
    let [delete, restart] = section("gitops.md", "What a StatefulSet cannot do")?;
    let helm = helm("image");
    let delete = delete.replace("=db", "=image");
    let restart = restart.replace("db-", "image-");
    terminal.run(&format!(
        "{helm} --set image.tag=missing,image.pullPolicy=Never"
    ))?;
    terminal.expect_refusal(&restart, "timed out")?;
    let script = format!(
        "{helm} --set image.tag=\n{delete}kubectl rollout status statefulset image-mainstay\n{restart}helm uninstall image"
    );
    terminal.run(&script).map(drop)
}

fn run_without_volumes(terminal: &Terminal) -> Result<()> {
    terminal.run(&format!(
        "openssl genrsa 2048 > jwt-token.pem; kubectl create secret generic jwt --from-file jwt-token.pem
        {} --set persistence.enabled=false,tls.client.enabled=false,auth.jwt.existingSecret=jwt --wait",
        helm("brief")
    ))?;
    let script = r#"etcdctl put key value
        token=$(curl -fsS $ETCDCTL_ENDPOINTS/v3/auth/authenticate -d "{\"name\": \"root\", \"password\": \"${ETCDCTL_USER#root:}\"}" |
            sed 's/.*"token":"\([^"]*\).*/\1/')
        kubectl delete pod brief-mainstay-0
        kubectl rollout status statefulset brief-mainstay
        address=$(kubectl get pod brief-mainstay-0 -o 'jsonpath={.status.podIP}')
        curl -fsS $address:2379/v3/kv/range -H "Authorization: $token" -d '{"key": "a2V5"}' | grep dmFsdWU=
        helm uninstall brief"#;
    terminal.connected_without_tls("brief", script).map(drop)
}
