//! The operator's permissions: the chart's Roles must match the tables of `docs/reference/rbac.md`.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};
use serde_json::Value;
use xtask::paths;

use crate::helm::{Helm, NAMESPACE};
use crate::manifest;

/// Group, resource and verb.
pub type Permission = (String, String, String);
pub type Permissions = BTreeSet<Permission>;

/// A row of a table.
struct Row {
    group: String,
    resource: String,
    verbs: Vec<String>,
}

/// Reads the rows of the four tables in `docs/reference/rbac.md`. See [`tables`].
fn read_rows() -> Result<[Vec<Row>; 4]> {
    let mut tables: Vec<Vec<Row>> = Vec::new();
    for line in paths::read("docs/reference/rbac.md")?.lines() {
        if line.starts_with("| group ") {
            tables.push(Vec::new());
        }
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let (Some(table), [_, group, resource, verbs, ..]) = (tables.last_mut(), &cells[..]) else {
            continue;
        };
        let after_backtick = resource.strip_prefix('`');
        let Some(resource) = after_backtick.and_then(|rest| rest.strip_suffix('`')) else {
            continue;
        };
        let group = match *group {
            "(core)" => "",
            group => group.trim_matches('`'),
        };
        let verbs = verbs.split(',').map(|verb| verb.trim().to_owned());
        table.push(Row {
            group: group.to_owned(),
            resource: resource.to_owned(),
            verbs: verbs.collect(),
        });
    }
    let count = tables.len();
    let tables: Option<[Vec<Row>; 4]> = tables.try_into().ok();
    tables.with_context(|| format!("docs/reference/rbac.md has {count} tables, expected 4"))
}

/// The permissions in the tables of `docs/reference/rbac.md`:
///
/// 1. needed in every namespace with clusters
/// 2. needed in addition if cert-manager issues certificates
/// 3. read access to cluster-scoped objects
/// 4. needed to keep the old volumes of replaced members
pub fn tables() -> Result<[Permissions; 4]> {
    Ok(read_rows()?.map(|rows| {
        let permissions_of_row = |row: Row| {
            let permission = move |verb| (row.group.clone(), row.resource.clone(), verb);
            row.verbs.into_iter().map(permission)
        };
        rows.into_iter().flat_map(permissions_of_row).collect()
    }))
}

/// The tables as Helm templates.
pub fn templates() -> Result<String> {
    let [namespaced, cert_manager, clusterwide, volumes] = read_rows()?;
    let mut text = String::from(
        "{{- /* Written by `cargo xtask charts render` from docs/reference/rbac.md, which explains each rule. */ -}}\n",
    );
    let rule = |row: &Row| {
        let verbs = row.verbs.join(", ");
        let group = match row.group.as_str() {
            "" => "\"\"",
            group => group,
        };
        let resource = &row.resource;
        format!("- apiGroups: [{group}]\n  resources: [{resource}]\n  verbs: [{verbs}]\n")
    };
    text.push_str("\n{{- define \"operator.rules\" -}}\n");
    // The permissions for the Lease are in a separate Role, which is limited to the name of the Lease.
    let namespaced = namespaced.iter().filter(|row| row.resource != "leases");
    text.extend(namespaced.map(rule));
    text.push_str("{{- if .Values.certManager.enabled }}\n");
    text.extend(cert_manager.iter().map(rule));
    text.push_str("{{- end }}\n{{- end -}}\n\n{{- define \"operator.clusterWideReads\" -}}\n");
    text.extend(clusterwide.iter().map(rule));
    text.push_str("{{- end -}}\n\n{{- define \"operator.keepVolumes\" -}}\n");
    text.extend(volumes.iter().map(rule));
    text.push_str("{{- end -}}\n");
    Ok(text)
}

/// The Roles and ClusterRoles contain exactly the permissions of the tables. This is checked both when the
/// operator watches all namespaces and when `watchNamespaces` is set.
pub fn check(helm: &Helm) -> Result<()> {
    let [basic_permissions, cert_manager, clusterwide, volumes] = tables()?;
    let (lease, namespaced): (Permissions, Permissions) = basic_permissions
        .into_iter()
        .partition(|(_, resource, _)| resource == "leases");
    let all_namespaces = helm.template(&[])?;
    expect_permissions(
        &all_namespaces,
        "ClusterRole mainstay-operator",
        &namespaced,
    )?;
    expect_permissions(
        &all_namespaces,
        "ClusterRole mainstay-operator-reads",
        &clusterwide,
    )?;
    expect_permissions(
        &all_namespaces,
        "Role mainstay-system/mainstay-operator-lease",
        &lease,
    )?;
    expect_permissions(
        &all_namespaces,
        "ClusterRole mainstay-operator-volumes",
        &volumes,
    )?;
    let with_cert_manager = helm.template(&["certManager.enabled=true"])?;
    let extended: Permissions = namespaced.union(&cert_manager).cloned().collect();
    expect_permissions(
        &with_cert_manager,
        "ClusterRole mainstay-operator",
        &extended,
    )?;
    let selected_namespaces = helm.template(&[
        "watchNamespaces={team-a,team-b}",
        "rbac.clusterWideReads=false",
    ])?;
    for namespace in ["team-a", "team-b"] {
        expect_permissions(
            &selected_namespaces,
            &format!("Role {namespace}/mainstay-operator"),
            &namespaced,
        )?;
    }
    for id in selected_namespaces.iter().map(manifest::id) {
        if id.starts_with("ClusterRoleBinding ") || id == "ClusterRole mainstay-operator" {
            bail!("with watchNamespaces, {id} still grants permissions in all namespaces");
        }
    }
    check_bindings(&all_namespaces)?;
    check_bindings(&selected_namespaces)
}

/// Checks that the role with this [`manifest::id`] contains exactly these permissions.
fn expect_permissions(objects: &[Value], id: &str, wanted: &Permissions) -> Result<()> {
    let granted = permissions(manifest::find(objects, id)?)?;
    let extra: Vec<_> = granted.difference(wanted).collect();
    let missing: Vec<_> = wanted.difference(&granted).collect();
    if !extra.is_empty() || !missing.is_empty() {
        bail!(
            "{id} differs from docs/reference/rbac.md: only in the chart {extra:?}, only in rbac.md {missing:?}"
        );
    }
    Ok(())
}

fn permissions(role: &Value) -> Result<Permissions> {
    let mut found = Permissions::new();
    for rule in manifest::list(role, "rules")? {
        if rule.to_string().contains('*') {
            bail!("wildcards are not allowed: {rule}");
        }
        for group in manifest::strings(&rule["apiGroups"]) {
            for resource in manifest::strings(&rule["resources"]) {
                for verb in manifest::strings(&rule["verbs"]) {
                    found.insert((group.clone(), resource.clone(), verb));
                }
            }
        }
    }
    Ok(found)
}

/// Every binding refers to a rendered role and to the operator's service account.
fn check_bindings(objects: &[Value]) -> Result<()> {
    let account = manifest::name(manifest::only(objects, "ServiceAccount")?);
    for binding in objects {
        if !manifest::kind(binding).ends_with("RoleBinding") {
            continue;
        }
        let role = &binding["roleRef"];
        let role_exists = objects.iter().any(|object| {
            role["kind"] == manifest::kind(object)
                && role["name"] == manifest::name(object)
                && manifest::namespace(object) == manifest::namespace(binding)
        });
        let subject = &binding["subjects"][0];
        if !role_exists || subject["name"] != account || subject["namespace"] != NAMESPACE {
            let id = manifest::id(binding);
            bail!("{id} refers to a missing role or a wrong account");
        }
    }
    Ok(())
}
