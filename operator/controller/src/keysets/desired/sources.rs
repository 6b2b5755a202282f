//! Reads the ConfigMaps and Secrets of a key set. They are dropped after the rendering: only the rendered values stay in
//! memory.

use std::collections::HashSet;
use std::fmt::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::ObjectMeta;
use mainstay_operator_api::MainstayKeySet;
use sha2::{Digest as _, Sha256};

use super::budget::{ENTRY_OVERHEAD, Reservation};
use super::{Data, Kind, Source, Sources, referenced_sources};
use crate::keysets::error::Error;
use crate::keysets::set_state::Reference;
use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;

/// All objects that a set refers to.
pub fn references(set: &MainstayKeySet, object_name: &ObjectName) -> HashSet<Reference> {
    let in_namespace = |name: &String| ObjectName {
        namespace: object_name.namespace.clone(),
        name: name.clone(),
    };
    let sources = referenced_sources(&set.spec).into_iter();
    let sources = sources.map(|source| Reference::Source(object_name.namespace.clone(), source));
    let users = set
        .spec
        .user
        .iter()
        .map(|user| Reference::User(in_namespace(user)));
    let cluster = Reference::Cluster(in_namespace(&set.spec.cluster));
    sources.chain(users).chain([cluster]).collect()
}

/// Reads the sources. Also returns one digest, which covers their versions and the generation of the set.
pub async fn read(
    context: &Context,
    set: &MainstayKeySet,
    namespace: &str,
    reservation: &mut Reservation,
) -> Result<(Sources, String), Error> {
    let mut versions = format!("{}", set.metadata.generation.unwrap_or_default());
    let mut sources = Sources::new();
    for source in referenced_sources(&set.spec) {
        let data = read_one(context, namespace, &source).await?;
        if let Some((data, _)) = &data {
            let sizes = data.iter();
            let sizes = sizes.map(|(name, value)| name.len() + value.len() + ENTRY_OVERHEAD);
            reservation.add_source(sizes.sum())?;
        }
        let version = data.as_ref().map_or("none", |(_, version)| version);
        // Writing to a string cannot fail.
        let _ = write!(versions, "\n{source} {version}");
        sources.insert(source, data.map(|(data, _)| Arc::new(data)));
    }
    let digest = Sha256::digest(versions.as_bytes());
    Ok((sources, hex::encode(&digest[..16])))
}

async fn read_one(
    context: &Context,
    namespace: &str,
    source: &Source,
) -> Result<Option<(Data, String)>, Error> {
    let scope = Some(namespace);
    let (meta, data) = match source.kind {
        Kind::ConfigMap => {
            let api = context.api::<ConfigMap>(scope);
            let found = api.get_opt(&source.name).await;
            let Some(found) = found.map_err(Error::api("a ConfigMap cannot be read"))? else {
                return Ok(None);
            };
            let texts = found.data.unwrap_or_default().into_iter();
            let texts = texts.map(|(key, text)| (key, Bytes::from(text)));
            let binaries = found.binary_data.unwrap_or_default().into_iter();
            let binaries = binaries.map(|(key, value)| (key, Bytes::from(value.0)));
            (found.metadata, texts.chain(binaries).collect())
        }
        Kind::Secret => {
            let api = context.api::<Secret>(scope);
            let found = api.get_opt(&source.name).await;
            let Some(found) = found.map_err(Error::api("a Secret cannot be read"))? else {
                return Ok(None);
            };
            let data = found.data.unwrap_or_default().into_iter();
            let data = data.map(|(key, value)| (key, Bytes::from(value.0)));
            (found.metadata, data.collect::<Data>())
        }
    };
    Ok(Some((data, version(&meta))))
}

fn version(meta: &ObjectMeta) -> String {
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    format!("{}/{}", text(&meta.uid), text(&meta.resource_version))
}
