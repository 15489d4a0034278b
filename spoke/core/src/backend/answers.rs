//! The questions that a backend answers, for the hub and for local commands. None of them changes the cluster.

use std::collections::BTreeMap;

use proto_model::annotations::Prune;
use proto_model::logs::LogQuery;
use proto_model::object_list::{ObjectPage, ObjectQuery};
use proto_model::object_tree::{ObjectTree, TreeNode, TreeQuery};
use proto_model::prepull::PrepullQuery;
use proto_model::query::{Answer, Query, QueryKind, Question};
use proto_model::{Identity, ansible};

use super::{Backend, DiffPolicy, Env, StrayLists};
use crate::compare::Comparison;
use crate::dry_run::DryRun;
use crate::effect::Effect;
use crate::ledger::Ledger;
use crate::ledger_store::LedgerStore;
use crate::logs::{self, LogJob, Origin};
use crate::prepull::Prepull;
use crate::status::local::{self, Explanation, Owned};
use crate::tree::{Scope, Subject, TreeRead};

pub(crate) trait Answers {
    /// The objects in a bundle's inventory, each with its prune policy.
    fn prune_policies(&self, _name: &str) -> BTreeMap<Identity, Prune> {
        BTreeMap::new()
    }
    fn strays(&self, _ledger: &Ledger) -> StrayLists {
        StrayLists::new()
    }
    /// All bundles that have a ledger entry or an inventory, sorted.
    fn bundle_names(&self, ledger: &Ledger) -> Vec<String>;
    fn bundle_status(&self, ledger: &Ledger, name: &str) -> local::Bundle;
    /// Unless `show_all` is set, omits objects and bundles that need no attention.
    fn explain(&self, store: &LedgerStore, names: &[String], show_all: bool, now: u64) -> Vec<Explanation>;
    fn inventories(&self, ledger: &Ledger, names: Vec<String>) -> Vec<Owned>;
    /// Why the inventories are incomplete; empty if no scan has failed.
    fn recovery_error(&self) -> String {
        String::new()
    }
    fn set_diff_policy(&mut self, policy: DiffPolicy);
    fn diff_policy(&self) -> DiffPolicy;
    /// Answers a diff that has run out of time, then starts the one with the given id and bundle.
    fn poll_diff(&mut self, env: &mut Env<'_>, request: Option<(u64, String)>);
    fn cancel_diff(&mut self);
    fn list_objects(&self, ledger: &Ledger, name: &str, query: &ObjectQuery) -> Result<ObjectPage, String>;
    /// The scope of the cluster reads that are allowed for a bundle. The caller checks `--ask`.
    fn scope(&self, _store: &LedgerStore, _name: &str) -> Result<Scope, String> {
        Err("this spoke manages hosts, which have no Pods, events or manifests".into())
    }
    /// Where a bundle's log comes from. The caller checks `--ask`.
    fn log_origin(&self, store: &LedgerStore, name: &str, _query: &LogQuery) -> Result<Origin, String> {
        self.scope(store, name).map(|scope| Origin::Pods(scope, None))
    }
}

/// Answers a query from memory, or hands it to the backend, which answers later.
pub(crate) fn start_query(backend: &mut dyn Backend, env: &mut Env<'_>, id: u64, query: Option<Query>) {
    let Some(Query { bundle, question }) = query else {
        return env.cx.answer(id, Err("this version does not understand the request; upgrade the spoke".into()));
    };
    match question {
        Question::Diff => backend.poll_diff(env, Some((id, bundle))),
        Question::Tree(query) => {
            if let Err(reason) = start_tree(backend, env, id, &bundle, query) {
                env.cx.answer(id, Err(reason));
            }
        }
        Question::Log(_) if backend.diff_policy() != DiffPolicy::Logs => env.cx.answer(id, Err(logs::DISABLED.into())),
        Question::Log(query) => match backend.log_origin(env.store, &bundle, &query) {
            Ok(origin) => env.cx.emit(Effect::SendLog { id, job: Box::new(LogJob { query, origin }) }),
            Err(reason) => env.cx.answer(id, Err(reason)),
        },
        Question::Compare { cursor, lists_units } => start_comparison(backend, env, id, cursor, lists_units),
        Question::DryRun(_) if !env.cx.capabilities().kinds.contains(&QueryKind::DryRun) => {
            env.cx.answer(id, Err("dry-runs are disabled on this spoke; start it with `--ask plan`".into()));
        }
        Question::DryRun(query) => {
            match DryRun::new(&env.store.ledger().fence, env.store.settings(&bundle), &bundle, query) {
                Ok(dry_run) => {
                    let token = env.cx.defer_answer(QueryKind::DryRun, id);
                    env.cx.emit(Effect::DryRun { token, dry_run: Box::new(dry_run) });
                }
                Err(reason) => env.cx.answer(id, Err(reason)),
            }
        }
        Question::Prepull(query) => start_prepull(backend, env, id, bundle, query),
        Question::Objects(page) => {
            env.cx.answer(id, backend.list_objects(env.store.ledger(), &bundle, &page).map(Answer::Objects));
        }
    }
}

fn start_prepull(backend: &dyn Backend, env: &mut Env<'_>, id: u64, bundle: String, query: PrepullQuery) {
    if backend.kind() != ansible::Backend::Kubernetes || backend.is_observing() || !env.lifecycle.may_act() {
        return env.cx.answer(id, Err("this spoke creates no Pods".into()));
    }
    if env.store.ledger().is_suspended(&bundle) && !query.pulls.is_empty() {
        return env.cx.answer(id, Err("the bundle is suspended; see `drover-spoke status`".into()));
    }
    let prepull = Box::new(Prepull { bundle, query, now_unix_millis: env.cx.time().unix_millis });
    let token = env.cx.defer_answer(QueryKind::Prepull, id);
    env.cx.emit(Effect::Prepull { token, prepull });
}

fn start_comparison(backend: &dyn Backend, env: &mut Env<'_>, id: u64, cursor: String, lists_units: bool) {
    if backend.kind() != ansible::Backend::Kubernetes {
        return env.cx.answer(id, Err("this spoke manages hosts; use `drover diff`".into()));
    }
    if backend.diff_policy() == DiffPolicy::None {
        return env.cx.answer(id, Err("live queries are disabled on this spoke; start it without `--ask none`".into()));
    }
    let owned = |name: &str| backend.prune_policies(name).into_keys().collect();
    let comparison = Box::new(Comparison::new(
        env.store.ledger(),
        env.store.contents(),
        env.cx.age_keys(),
        owned,
        cursor,
        lists_units,
    ));
    let token = env.cx.defer_answer(QueryKind::Compare, id);
    env.cx.emit(Effect::Compare { token, comparison });
}

fn start_tree(backend: &dyn Backend, env: &mut Env<'_>, id: u64, bundle: &str, query: TreeQuery) -> Result<(), String> {
    // A tree is refused wherever a list is, as with `--ask none`.
    let list = |page: &ObjectQuery| backend.list_objects(env.store.ledger(), bundle, page);
    let subject = match query {
        TreeQuery::Page(page) => Subject::Page(list(&page)?),
        TreeQuery::Object(identity) => {
            list(&ObjectQuery { after: None, limit: 0 }).and(Ok(Subject::Object(identity)))?
        }
    };
    match subject {
        // Hosts have no children.
        Subject::Page(ObjectPage { objects, total, has_more }) if backend.kind() != ansible::Backend::Kubernetes => {
            let nodes = objects.into_iter().map(TreeNode::from).collect();
            env.cx.answer(id, Ok(Answer::Tree(ObjectTree { nodes, total, has_more, ..ObjectTree::default() })));
        }
        subject => {
            let (scope, now_unix_millis) = (backend.scope(env.store, bundle)?, env.cx.time().unix_millis);
            let token = env.cx.defer_answer(QueryKind::Tree, id);
            env.cx.emit(Effect::ReadTree { token, read: TreeRead { scope, subject, now_unix_millis } });
        }
    }
    Ok(())
}
