//! Connects to the ports of a Service before and after a release that changes it or its Pods. No manifest need show where a
//! process listens, so any such change can close a port.
//!
//! | before | after | result |
//! |---|---|---|
//! | accepted | accepted | the port works |
//! | accepted | refused, twice in a row | the release fails |
//! | accepted | refused, and a NetworkPolicy may keep the spoke out | no evidence, because some plugins refuse what they deny |
//! | accepted | no reply | no evidence |
//! | anything else | not tried | no evidence |
//!
//! The connections go to the Service's endpoints, so a proxy that has yet to follow a change decides nothing.

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};

use proto_model::{GroupKind, Identity, ObjectProblem, ProblemReason};

use super::bundle::endpoints::list_endpoints;
use super::bundle_state::{Bundle, Bundles};
use super::release::EndpointCheck;
use super::request::into_failure;
use super::{exposure, foreign_services};
use crate::ledger::release::OpenPorts;
use crate::limits;
use crate::object::service::{self, Endpoint, Service};
use crate::port::{Kind, Op, Outcome, Reason, Reply};
use crate::status::report;

#[derive(Debug, Default)]
pub(super) struct PortChecks(BTreeMap<Identity, Check>);

#[derive(Debug)]
struct Check {
    reads: EndpointCheck,
    /// The last endpoints, if each port that counts has accepted. They are not tried again.
    working: Vec<Endpoint>,
    /// The numbers at which the last connections were accepted.
    accepting: BTreeSet<u16>,
    refused: Option<SocketAddr>,
    /// Its new Pods count as ready before they listen.
    may_be_starting: bool,
    /// The endpoints may still be those from before the release.
    awaits_update: bool,
}

/// The request of a check that is in flight.
#[derive(Debug)]
pub(super) enum PortStep {
    ListEndpoints,
    Connect(Vec<Endpoint>),
    /// This endpoint has refused.
    ListPolicies(SocketAddr),
}

impl PortChecks {
    pub(super) fn is_unchecked(&self) -> bool {
        self.0.values().any(|check| !check.reads.has_result)
    }

    pub(super) fn is_refused(&self, service: &Identity) -> bool {
        self.0.get(service).is_some_and(|check| check.refused.is_some())
    }

    /// Whether each port of the Service has accepted a connection at this number.
    pub(super) fn has_proved(&self, service: &Identity, numbers: impl IntoIterator<Item = u16>) -> bool {
        let Some(check) = self.0.get(service).filter(|check| !check.accepting.is_empty()) else { return false };
        numbers.into_iter().all(|number| check.accepting.contains(&number))
    }

    pub(super) fn problems(&self) -> impl Iterator<Item = ObjectProblem> {
        self.0.iter().filter_map(|(identity, check)| {
            let message = format!(
                "answered before the release, and its Pods now refuse connections to port {}; check its selector and \
                 targetPort, and the port on which they listen",
                check.refused?.port()
            );
            let problem = report::problem(identity, false, &message).with_reason(ProblemReason::NoEndpoints);
            Some(ObjectProblem { is_crashing_update: !check.may_be_starting, ..problem })
        })
    }

    pub(super) fn start(&mut self, service: &Identity) -> (PortStep, Op) {
        if let Some(check) = self.0.get_mut(service) {
            check.reads.due_at = None;
        }
        (PortStep::ListEndpoints, list_endpoints(service.namespace.clone(), service.name.clone()))
    }
}

/// Starts and ends the checks, and returns the Services to try now.
pub(super) fn due(bundles: &mut Bundles, name: &str, now: u64) -> Vec<Identity> {
    let Some(bundle) = bundles.get(name) else { return Vec::new() };
    let is_before = bundle.release.state.needs_baseline;
    let wanted = if is_before { at_risk(bundles, bundle) } else { to_check(bundles, bundle) };
    let may_start = is_before || !foreign_services::may_have_old_pods(bundle);
    let Some(bundle) = bundles.get_mut(name) else { return Vec::new() };
    let checks = &mut bundle.release.ports.0;
    checks.retain(|identity, _| wanted.contains(identity));
    let mut due = Vec::new();
    for identity in wanted {
        let reads = EndpointCheck::new(&bundle.release.state, now);
        let first = Check {
            reads,
            working: Vec::new(),
            accepting: BTreeSet::new(),
            refused: None,
            may_be_starting: false,
            awaits_update: false,
        };
        let check = checks.entry(identity.clone()).or_insert(first);
        if std::mem::replace(&mut check.awaits_update, !may_start) {
            check.reads.due_at = check.reads.due_at.and(Some(now + limits::ENDPOINTS_SETTLE_MILLIS));
        }
        match check.reads.due_at {
            Some(_) if check.awaits_update => {}
            Some(at) if at <= now => due.push(identity),
            Some(at) => bundle.timer.wake_at(at),
            None => {}
        }
    }
    due
}

/// The Services, in any bundle, that the release is about to change, or whose Pods it is about to replace.
fn at_risk(bundles: &Bundles, bundle: &Bundle) -> BTreeSet<Identity> {
    let mut found = BTreeSet::new();
    let changing = bundle.objects.iter().filter(|(_, object)| object.target.is_none() || !object.is_applied());
    for (identity, object) in changing.filter(|(_, object)| object.exists()) {
        if exposure::service_of(object).is_some() {
            found.insert(identity.clone());
            continue;
        }
        let workload = object.judged().lasting_workload();
        if workload.is_none() && object.live().is_none_or(|live| live.owner.is_none()) {
            continue;
        }
        let may_select_its_pods = |service: &Service| match workload {
            Some(workload) => service.selects(&workload.template.labels),
            None => exposure::selected(bundles, &identity.namespace, service).next().is_none(),
        };
        let services = bundles.values().flat_map(|owner| exposure::services(owner, &identity.namespace));
        let selecting = services.filter(|(_, service)| may_select_its_pods(service));
        found.extend(selecting.map(|(identity, _)| identity.clone()));
    }
    found
}

fn to_check(bundles: &Bundles, bundle: &Bundle) -> BTreeSet<Identity> {
    let services = bundle.release.state.open_ports.iter().map(|before| &before.service);
    let open = services.filter(|service| bundle.is_judging() || bundle.release.ports.is_refused(service));
    open.filter(|service| foreign_services::declared(bundles, service).is_some()).cloned().collect()
}

/// Returns the check's next request, if it has one.
pub(super) fn on_response(
    bundles: &mut Bundles,
    name: &str,
    identity: &Identity,
    step: PortStep,
    outcome: Outcome,
    now: u64,
) -> Option<(PortStep, Op)> {
    let service = foreign_services::declared(bundles, identity).map(|(_, service)| service.clone())?;
    let bundle = bundles.get_mut(name)?;
    let may_be_starting = may_be_starting(bundle, identity, &service);
    let release = &mut bundle.release;
    let check = release.ports.0.get_mut(identity).filter(|check| check.reads.due_at.is_none())?;
    let refused = match (step, outcome) {
        (PortStep::ListEndpoints, Outcome::Listed(slices)) => {
            let endpoints = service::tcp_endpoints(&slices);
            if !endpoints.is_empty() && endpoints != check.working {
                let op = Op::Connect(endpoints.iter().map(|endpoint| endpoint.address).collect());
                return Some((PortStep::Connect(endpoints), op));
            }
            None
        }
        (PortStep::Connect(endpoints), Outcome::Connected(replies)) => {
            let ports = Replies { endpoints: &endpoints, replies: &replies };
            if release.state.needs_baseline {
                record(&mut release.state.open_ports, identity, ports.all_with(Reply::Accepted));
            } else if let Some(address) = check.on_replies(&ports, &release.state.open_ports, identity) {
                return Some((PortStep::ListPolicies(address), list_policies(&identity.namespace)));
            }
            None
        }
        (PortStep::ListPolicies(address), Outcome::Listed(policies)) => {
            (!policies.iter().any(|policy| service.may_be_isolated_by(policy))).then_some(address)
        }
        (_, other) => {
            let reason = into_failure(other).reason;
            if !reason.is_final() && reason != Reason::NoSuchKind {
                check.reads.due_at = Some(now + limits::POD_READ_MILLIS);
                return None;
            }
            None
        }
    };
    check.may_be_starting = may_be_starting;
    check.conclude(refused, now);
    None
}

impl Check {
    /// Returns an endpoint of a port that counts and refuses. A port is known by its name, so if none of the open ones has kept
    /// its name, all count.
    fn on_replies(&mut self, ports: &Replies<'_>, before: &[OpenPorts], service: &Identity) -> Option<SocketAddr> {
        let were_open = &before.iter().find(|before| before.service == *service)?.names;
        let are_renamed = ports.endpoints.iter().all(|endpoint| !were_open.contains(&endpoint.port_name));
        let mut counting =
            ports.endpoints.iter().filter(|endpoint| are_renamed || were_open.contains(&endpoint.port_name));
        self.accepting = ports.with(Reply::Accepted).map(|endpoint| endpoint.address.port()).collect();
        let all_accept = counting.clone().all(|endpoint| self.accepting.contains(&endpoint.address.port()));
        self.working = if all_accept { ports.endpoints.to_vec() } else { Vec::new() };
        let refusing = ports.all_with(Reply::Refused);
        counting.find(|endpoint| refusing.contains(endpoint.port_name.as_str())).map(|endpoint| endpoint.address)
    }

    fn conclude(&mut self, refused: Option<SocketAddr>, now: u64) {
        if refused.is_some() && !self.reads.is_suspect {
            self.reads.due_at = Some(now + limits::ENDPOINTS_SETTLE_MILLIS);
        } else {
            self.reads.due_at = Some(now + limits::ENDPOINTS_READ_MILLIS);
            self.reads.has_result = true;
            self.refused = refused;
        }
        self.reads.is_suspect = refused.is_some();
    }
}

fn may_be_starting(bundle: &Bundle, identity: &Identity, service: &Service) -> bool {
    let all = bundle.targets().flat_map(|(other, object)| object.owned().chain([(other, object)]));
    let mut objects = all.filter(|(other, _)| other.namespace == identity.namespace);
    objects.any(|(_, object)| {
        let selected = object.workload().filter(|workload| service.selects(&workload.template.labels));
        selected.is_some_and(|workload| !workload.has_readiness_probe) && object.judged().has_new_template()
    })
}

fn record(open_ports: &mut Vec<OpenPorts>, service: &Identity, names: BTreeSet<&str>) {
    let names = names.into_iter().map(str::to_owned);
    if let Some(known) = open_ports.iter_mut().find(|known| known.service == *service) {
        known.names.extend(names);
    } else if names.len() > 0 {
        open_ports.push(OpenPorts { service: service.clone(), names: names.collect() });
    }
}

fn list_policies(namespace: &str) -> Op {
    let kind = Kind { kind: GroupKind::of("networking.k8s.io/v1", "NetworkPolicy"), version: "v1".into() };
    Op::List { kind, namespace: namespace.to_owned(), name: String::new(), labels: BTreeMap::new() }
}

struct Replies<'a> {
    endpoints: &'a [Endpoint],
    replies: &'a [Reply],
}

impl Replies<'_> {
    fn with(&self, wanted: Reply) -> impl Iterator<Item = &Endpoint> {
        self.endpoints
            .iter()
            .zip(self.replies)
            .filter(move |(_, reply)| **reply == wanted)
            .map(|(endpoint, _)| endpoint)
    }

    /// The names of the ports at which every endpoint gave this reply. In some groups of Pods, only the leader listens.
    fn all_with(&self, wanted: Reply) -> BTreeSet<&str> {
        let mut names: BTreeSet<&str> = self.with(wanted).map(|endpoint| endpoint.port_name.as_str()).collect();
        for (endpoint, reply) in self.endpoints.iter().zip(self.replies) {
            if *reply != wanted {
                names.remove(endpoint.port_name.as_str());
            }
        }
        names
    }
}
