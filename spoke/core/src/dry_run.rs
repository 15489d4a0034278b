//! Dry-runs one unmerged object for `drover plan --live`, by the rules of the preflight.
//!
//! **Invariant:** no secret is bound or decrypted. A rejection can quote the live object, so if that may hold a secret,
//! the message is passed on only if a dry-run without the live object gets the same one.

use std::collections::BTreeMap;

use proto_model::annotations::Replace;
use proto_model::dry_run::{self, DryRunQuery, Finding, Verdict};
use proto_model::variant::{Ignore, Settings};
use proto_model::{Fence, GroupKind, Identity, ObjectPolicy, assign, decrypted, name as names};
use serde_json::Value as Json;

use crate::object::field_rules::{self, Replicas};
use crate::object::owner::{self, Owner, Ownership};
use crate::object::recreation::{self, as_new_object};
use crate::object::{exported, hook_run, injected_ca, kept_values, leftover_fields, target};
use crate::port::{Cluster, Failure, Kind, Live, Op, Outcome, Reason};

const POLICIES: [&str; 2] = ["ValidatingAdmissionPolicy", "MutatingAdmissionPolicy"];

#[derive(Clone, Debug, PartialEq)]
pub struct DryRun {
    fence: Fence,
    bundle: String,
    query: DryRunQuery,
    ignore: Vec<Ignore>,
}

impl DryRun {
    /// `assigned` has the settings in the ledger. The hub cannot replace their service account.
    pub(crate) fn new(
        fence: &Fence,
        assigned: Option<&Settings>,
        bundle: &str,
        query: DryRunQuery,
    ) -> Result<Self, String> {
        if let Some(account) = assigned.and_then(|settings| settings.service_account.as_ref())
            && query.account.as_ref() != Some(account)
        {
            let (namespace, name) = (&account.namespace, &account.name);
            return Err(format!("{bundle} still runs as {namespace}/{name} here; try again after its rollout"));
        }
        let ignore = assigned.map(|settings| settings.ignored_in_updates().cloned().collect()).unwrap_or_default();
        Ok(Self { fence: fence.clone(), bundle: bundle.to_owned(), query, ignore })
    }

    /// Fails if the cluster cannot check any object, so that the caller tries another.
    pub async fn run(&self, cluster: &dyn Cluster) -> Result<Finding, String> {
        let mut failure = match self.check(cluster).await {
            Ok(finding) => return Ok(finding),
            Err(failure) => failure,
        };
        let verdict = match failure.reason {
            Reason::Unreachable | Reason::Unauthorized => return Err(failure.message),
            // The webhook objects to dry-runs as such.
            Reason::Webhook => Verdict::Unchecked,
            _ if failure.is_admission_denial => Verdict::Denied,
            Reason::Invalid if failure.message.contains("field not declared in schema") => Verdict::UnknownField,
            Reason::Invalid => Verdict::Invalid,
            Reason::Forbidden => Verdict::Forbidden,
            Reason::NoSuchNamespace => return Ok(Verdict::Unchecked.because("its namespace does not exist yet")),
            _ => Verdict::Unchecked,
        };
        if failure.is_admission_denial && may_quote_parameter(cluster, &failure.message).await {
            return Ok(verdict.because(withheld(&failure, "the policy may read Secrets")));
        }
        if let Ok((identity, manifest)) = dry_run::parse(&self.query.manifest)
            && let Some(message) = exported::with_remedy(&identity.kind, &manifest, &failure)
        {
            failure.message = message;
        }
        Ok(verdict.because(failure.message))
    }

    async fn check(&self, cluster: &dyn Cluster) -> Result<Finding, Failure> {
        let (mut identity, mut manifest) = match dry_run::parse(&self.query.manifest) {
            Ok(parsed) => parsed,
            Err(finding) => return Ok(finding),
        };
        let version = manifest["apiVersion"].as_str().and_then(|text| text.rsplit('/').next()).unwrap_or_default();
        let kind = Kind { kind: identity.kind.clone(), version: version.to_owned() };
        match cluster.execute(Op::Discover(kind.clone())).await {
            Outcome::Discovered { namespaced, .. } => target::set_namespace(&mut manifest, namespaced, None),
            Outcome::Failed(failure) if failure.reason == Reason::NoSuchKind => {
                let message = format!("the cluster does not serve {} at version {}", kind.kind, kind.version);
                return Ok(Verdict::UnknownKind.because(message));
            }
            other => return Err(into_failure(other)),
        }
        identity.namespace = manifest["metadata"]["namespace"].as_str().unwrap_or_default().to_owned();
        let mark = owner::annotation(&self.fence.hub_id, self.fence.incarnation, [self.bundle.as_str()]);
        owner::mark(&mut manifest, &owner::label(self.owner(), &identity), &mark);
        injected_ca::omit_placeholders(&identity.kind, &mut manifest);
        match self.send(cluster, Op::Get { identity, version: kind.version }).await {
            Outcome::Got(None) => self.apply(cluster, manifest).await,
            Outcome::Got(Some(live)) => match self.reason_to_skip(&live, &manifest) {
                Some(reason) => Ok(Verdict::Unchecked.because(reason)),
                None => self.update(cluster, &live, &manifest).await,
            },
            other => Err(into_failure(other)),
        }
    }

    fn reason_to_skip(&self, live: &Live, manifest: &Json) -> Option<&'static str> {
        match owner::ownership(live, self.owner()) {
            Ownership::OtherHub(_) => Some("the live object belongs to another hub"),
            Ownership::OtherBundle(other) if other.split('/').next() != self.bundle.split('/').next() => {
                Some("the live object belongs to another source")
            }
            _ if live.deleting => Some("the live object is being deleted"),
            _ if live.reconcile_disabled.is_some() || ObjectPolicy::read_live(manifest).create_only => {
                Some("the live object is not updated, because of an annotation")
            }
            _ => None,
        }
    }

    async fn update(&self, cluster: &dyn Cluster, live: &Live, manifest: &Json) -> Result<Finding, Failure> {
        let (identity, body) = (&live.identity, live.object.as_deref().unwrap_or(&Json::Null));
        let manager = names::field_manager(&self.bundle);
        let replicas = Replicas { is_autoscaled: false, is_owned: live.owns_replicas };
        let mut update = field_rules::keep(manifest.clone(), identity, body, &manager, &self.ignore, replicas, None);
        // A status update since the read must not fail the dry-run.
        if let Some(metadata) = update["metadata"].as_object_mut() {
            metadata.remove("resourceVersion");
        }
        let is_ignored = self.ignore.iter().any(|rule| rule.selects(identity, manifest));
        let mut failure = match kept_values::find(&identity.kind, &update, body).filter(|_| !is_ignored) {
            Some(field) => kept_values::failure(field),
            None => match self.apply(cluster, update).await {
                Ok(finding) => return Ok(finding),
                Err(failure) => failure,
            },
        };
        let may_recreate = ObjectPolicy::read_live(manifest).replace_policy(&identity.kind) != Replace::Never
            || hook_run::hook_of(manifest).is_some() && !assign::is_protected(&identity.kind);
        // The real apply first deletes the object or its leftover fields.
        let has_leftovers = !leftover_fields::find(&failure.message, manifest, body).is_empty();
        if failure.reason == Reason::Invalid && (may_recreate || has_leftovers) {
            return self.recreate(cluster, identity, manifest).await;
        }
        // Only an object that Drover itself has applied has marks for its secrets.
        if !decrypted::paths(&[body]).is_empty() || !live.managed.contains_key(&manager) {
            let of_copy = self.create_copy(cluster, identity, manifest).await.err();
            if of_copy.is_none_or(|of_copy| of_copy.message != failure.message) {
                failure.message = withheld(&failure, "the live object may hold secrets");
            }
        }
        Err(failure)
    }

    /// As in a real recreation, a rejection that only the renamed copy gets does not count.
    async fn recreate(&self, cluster: &dyn Cluster, identity: &Identity, manifest: &Json) -> Result<Finding, Failure> {
        let mut result = self.create_copy(cluster, identity, manifest).await;
        if result.as_ref().is_err_and(|failure| failure.reason.is_final()) {
            let manifest = recreation::without_claims(identity, manifest.clone());
            let create = Op::DryRunCreate { manifest, manager: names::field_manager(&self.bundle) };
            if matches!(self.send(cluster, create).await, Outcome::Applied(_) | Outcome::Creatable) {
                result = Ok(Verdict::Accepted.because(""));
            }
        }
        match result {
            Err(failure) if recreation::lacks_only_its_own_slot(identity, manifest, &failure) => {
                Ok(Verdict::Accepted.because(""))
            }
            result => result,
        }
    }

    async fn create_copy(
        &self,
        cluster: &dyn Cluster,
        identity: &Identity,
        manifest: &Json,
    ) -> Result<Finding, Failure> {
        let copy = as_new_object(&self.bundle, identity, manifest.clone());
        let name = copy["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let result = self.apply(cluster, copy).await;
        result.map_err(|failure| Failure { message: failure.message.replace(&name, &identity.name), ..failure })
    }

    async fn apply(&self, cluster: &dyn Cluster, manifest: Json) -> Result<Finding, Failure> {
        let manager = names::field_manager(&self.bundle);
        match self.send(cluster, Op::Apply { manifest, manager, dry_run: true }).await {
            Outcome::Applied(_) => Ok(Verdict::Accepted.because("")),
            other => Err(into_failure(other)),
        }
    }

    async fn send(&self, cluster: &dyn Cluster, op: Op) -> Outcome {
        let op = match self.query.account.clone() {
            Some(account) => Op::As(account, Box::new(op)),
            None => op,
        };
        cluster.execute(op).await
    }

    fn owner(&self) -> Owner<'_> {
        Owner { hub_id: &self.fence.hub_id, bundle: &self.bundle }
    }
}

fn into_failure(outcome: Outcome) -> Failure {
    match outcome {
        Outcome::Failed(failure) => failure,
        _ => Failure::new(Reason::Server, "the response does not fit the request"),
    }
}

/// Keeps only the name of the policy or webhook, with which a denial ends.
fn withheld(failure: &Failure, reason: &str) -> String {
    let end = failure.message.strip_suffix(" denied the request)").and_then(|text| text.rsplit_once(" ("));
    let subject = end.filter(|_| failure.is_admission_denial).map_or("the API server", |(_, policy)| policy);
    format!(
        "{subject} refused it; the message is withheld because {reason}, so use `kubectl apply --server-side \
         --dry-run=server` to read it"
    )
}

/// Whether a denial may come from a policy whose parameter is a Secret. A truncated one has lost the policy's name.
async fn may_quote_parameter(cluster: &dyn Cluster, denial: &str) -> bool {
    let may_name = |name: &str| denial.ends_with('…') || denial.contains(name);
    let reads_secret = |policy: &Json| {
        policy["spec"]["paramKind"]["kind"] == "Secret" && policy["metadata"]["name"].as_str().is_some_and(may_name)
    };
    for name in POLICIES.into_iter().filter(|name| may_name(name)) {
        let kind = Kind { kind: GroupKind::of("admissionregistration.k8s.io/v1", name), version: "v1".into() };
        let list = Op::List { kind, namespace: String::new(), name: String::new(), labels: BTreeMap::new() };
        match cluster.execute(list).await {
            Outcome::Listed(policies) if !policies.iter().any(|policy| reads_secret(policy)) => {}
            Outcome::Failed(failure) if failure.reason == Reason::NoSuchKind && !denial.contains(name) => {}
            _ => return true,
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use proto_model::variant::ServiceAccount;

    use super::*;

    #[test]
    fn the_hub_cannot_replace_the_assigned_account() {
        let account = |name: &str| Some(ServiceAccount { namespace: "shop".into(), name: name.into() });
        let assigned = Settings { service_account: account("deployer"), ..Settings::default() };
        let is_started = |account| {
            let query = DryRunQuery { manifest: String::new(), account };
            DryRun::new(&Fence::default(), Some(&assigned), "main/web", query).is_ok()
        };
        assert_eq!([account("deployer"), account("admin"), None].map(is_started), [true, false, false]);
    }
}
