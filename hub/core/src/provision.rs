//! Decides whether a management cluster gets a join token for a cluster that it has provisioned.
//!
//! A Kubernetes cluster is recognized by the UID of its kube-system namespace, never by its Cluster API object. An
//! object can therefore be moved or recreated, but cannot pass a name on to another cluster.

use std::collections::BTreeMap;

use hub_desired::source::catalog::spec::EnrollGrant;
use hub_desired::source::selector::check_label;
use proto_model::name;

use crate::state::command::TokenOrigin;
use crate::state::{Cluster, Fleet, TokenState};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The authenticated caller.
    pub manager: String,
    pub cluster: String,
    pub labels: BTreeMap<String, String>,
    /// The UID of the cluster's kube-system namespace.
    pub uid: String,
    pub object_namespace: String,
    pub object_name: String,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Decision<'a> {
    /// This Kubernetes cluster already has the name.
    Joined { has_connected: bool },
    Token {
        labels: BTreeMap<String, String>,
        origin: TokenOrigin,
        /// A token from an equal request that can still be used.
        pending: Option<&'a TokenState>,
    },
}

impl Request {
    /// Checks the syntax of the fields, which end up in the audit log.
    pub fn validate(&self) -> Result<(), String> {
        name::check_cluster(&self.cluster).map_err(|error| error.to_string())?;
        name::check_label("namespace", &self.object_namespace, 63).map_err(|error| error.to_string())?;
        name::check_label("object", &self.object_name.replace('.', "-"), 253).map_err(|error| error.to_string())?;
        if self.uid.is_empty() || self.uid.len() > 128 || !self.uid.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("cluster_uid is not the UID of a namespace".into());
        }
        self.labels.iter().try_for_each(|(key, value)| check_label(key, value))
    }
}

/// `grants` is the caller's `mayEnroll`. A refusal names the next step.
pub fn decide<'a>(
    fleet: &'a Fleet,
    grants: &[EnrollGrant],
    request: &Request,
    now_unix_millis: u64,
) -> Result<Decision<'a>, String> {
    let Request { manager, cluster, object_namespace: namespace, .. } = request;
    let grant = grants.iter().find(|grant| grant.covers(cluster, namespace)).ok_or_else(|| {
        format!(
            "cluster {manager} may not enroll {cluster} from namespace {namespace}; allow it in spec.mayEnroll of \
             Cluster {manager} in the root source"
        )
    })?;
    if let Some(known) = fleet.clusters().get(cluster).filter(|known| is_same_cluster(fleet, known, &request.uid)) {
        return joined(cluster, known);
    }
    let labels = labels(grant, request)?;
    let object = format!("{namespace}/{}", request.object_name);
    let origin = TokenOrigin { manager: manager.clone(), object, uid: request.uid.clone(), serial: fleet.revision() };
    fleet.membership().check_name_is_free(cluster, &origin, now_unix_millis)?;
    let pending = fleet.membership().pending_provision_tokens(now_unix_millis).find(|(state, other)| {
        let is_same_origin = (&other.manager, &other.object, &other.uid) == (manager, &origin.object, &origin.uid);
        is_same_origin && state.token.names == [cluster.as_str()] && state.token.labels == labels
    });
    Ok(Decision::Token { pending: pending.map(|(state, _)| state), labels, origin })
}

/// Until its spoke connects, only its token tells which cluster has joined.
fn is_same_cluster(fleet: &Fleet, known: &Cluster, uid: &str) -> bool {
    let of_token = || Some(&fleet.tokens().get(known.token.as_ref()?)?.origin.as_ref()?.uid);
    known.key.is_some() && known.uid.as_ref().or_else(of_token).is_some_and(|known| known == uid)
}

fn joined(cluster: &str, known: &Cluster) -> Result<Decision<'static>, String> {
    if known.revoked || known.quarantine.is_some() {
        return Err(format!(
            "cluster {cluster} is revoked or quarantined; `drover explain {cluster}` has the next step"
        ));
    }
    Ok(Decision::Joined { has_connected: known.uid.is_some() })
}

fn labels(grant: &EnrollGrant, request: &Request) -> Result<BTreeMap<String, String>, String> {
    let manager = &request.manager;
    if let Some((key, value)) = request.labels.iter().find(|(key, value)| !grant.allows_label(key, value)) {
        return Err(format!(
            "cluster {manager} may not give the label {key}={value} to {}; remove it from the annotation \
             enroll.drover.dev/labels, or add it to allowedLabels in spec.mayEnroll of Cluster {manager}",
            request.cluster
        ));
    }
    let mut labels = request.labels.clone();
    labels.extend(grant.labels.clone());
    // An undeclared cluster needs at least one label to get bundles.
    labels.insert(EnrollGrant::MANAGER_LABEL.into(), manager.clone());
    Ok(labels)
}
