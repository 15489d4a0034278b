//! Reads the objects that explain a bundle's health, such as Pods and Jobs. These reads run beside the operations, and block none.

pub(super) mod chart_job;
mod owned;
mod pods;
mod storage_classes;

use proto_model::Identity;

use super::bundle_state::Bundle;
use super::leftovers::UserSearch;
use super::nodes::NodeMonitor;
use super::object_state::ObjectState;
use super::request::Request;
use super::scheduler::RequestScheduler;
use crate::backend::Env;
use crate::port::{Op, Outcome};

pub(super) struct Monitor<'a> {
    name: &'a str,
    now: u64,
    bundle: &'a mut Bundle,
    env: Env<'a>,
    requests: &'a mut RequestScheduler,
    nodes: &'a mut NodeMonitor,
}

impl<'a> Monitor<'a> {
    pub(super) fn new(
        name: &'a str,
        bundle: &'a mut Bundle,
        env: Env<'a>,
        requests: &'a mut RequestScheduler,
        nodes: &'a mut NodeMonitor,
    ) -> Self {
        Self { name, now: env.cx.now(), bundle, env, requests, nodes }
    }

    /// Looks for the Pods that need `due` objects, or that needed others at the last search.
    pub(super) fn find_users(&mut self, due: &[Identity]) {
        if self.may_act()
            && let Some(search) = self.bundle.start_user_search(due, self.now)
        {
            let op = search.page(None);
            self.send(Request::Users { bundle: self.name.to_owned(), search }, op);
        }
    }

    pub(super) fn on_users(&mut self, mut search: UserSearch, outcome: Outcome) {
        if let Some(op) = self.bundle.on_user_page(&mut search, outcome, self.now) {
            self.send(Request::Users { bundle: self.name.to_owned(), search }, op);
        }
    }

    /// One of the bundle's objects, or a workload behind one.
    fn object(&self, identity: &Identity) -> Option<&ObjectState> {
        let mut owned = self.bundle.objects.values().flat_map(ObjectState::owned);
        self.bundle.objects.get(identity).or_else(|| Some(owned.find(|(own, _)| *own == identity)?.1))
    }

    fn object_mut(&mut self, identity: &Identity) -> Option<&mut ObjectState> {
        if self.bundle.objects.contains_key(identity) {
            return self.bundle.objects.get_mut(identity);
        }
        let mut owned = self.bundle.objects.values_mut().flat_map(ObjectState::owned_mut);
        Some(owned.find(|(own, _)| *own == identity)?.1)
    }

    fn may_act(&self) -> bool {
        self.env.lifecycle.may_act()
    }

    fn admit(&mut self) -> bool {
        self.requests.admit(self.env.lifecycle, self.name)
    }

    fn send(&mut self, request: Request, op: Op) {
        let account = request.bundle().and(self.bundle.account.as_ref());
        self.requests.send_as(&mut self.env, account, request, op);
    }
}
