//! Runs the Prometheus queries of soaking waves while this replica leads, and proposes their verdicts.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use hub_core::leader::metric_gates::{Check, GateScheduler, Measurement, parse_response};
use hub_core::state::command::{Command, GateResult};
use hub_delivery::GateVerdict;
use hub_desired::source::catalog::spec::PrometheusSpec;
use hub_http::{Proxy, error_chain};
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap};
use reqwest::{Client, Url};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};
use tracing::{info, warn};

use super::LeaderHandle;
use crate::limits;
use crate::runtime::panicked;
use crate::status::StatusStore;
use crate::storage::LogReader;

/// How often to look for due checks.
const TICK: Duration = Duration::from_millis(500);

pub(crate) struct MetricGates {
    pub(crate) log: LogReader,
    pub(crate) status: Arc<StatusStore>,
    pub(crate) leader: LeaderHandle,
    pub(crate) credentials_dir: Option<PathBuf>,
}

impl MetricGates {
    pub(crate) async fn run(self) {
        let mut terms = self.leader.terms();
        loop {
            let is_leader = terms.borrow_and_update().is_some();
            tokio::select! {
                () = self.lead(), if is_leader => {}
                changed = terms.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Runs until it is dropped, which also cancels the queries in flight.
    async fn lead(&self) {
        let (mut scheduler, mut checks) = (GateScheduler::default(), JoinSet::new());
        let slots = Arc::new(Semaphore::new(limits::METRIC_CHECKS_IN_FLIGHT_MAX));
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = tick.tick() => {
                    let state = self.log.state();
                    let now_millis = self.status.planner_inputs().now_millis.max(state.fleet().clock_millis());
                    for check in scheduler.due(state.fleet(), now_millis) {
                        checks.spawn(measure(check, self.credentials_dir.clone(), Arc::clone(&slots)));
                    }
                }
                Some(Ok((check, measurements))) = checks.join_next() => {
                    let result = scheduler.finish(self.log.state().fleet(), check, &measurements);
                    if let Some(result) = result {
                        self.propose(result).await;
                    }
                }
            }
        }
    }

    async fn propose(&self, result: GateResult) {
        let bundle = result.bundle.clone();
        match &result.verdict {
            GateVerdict::Passed => info!(bundle, "the wave's metric gates are within their bounds"),
            GateVerdict::Tolerated => info!(bundle, "a metric gate is out of bounds, but within its failureLimit"),
            GateVerdict::NoData(reason) => warn!(bundle, reason, "a metric gate holds the wave"),
            GateVerdict::Failed(reason) => warn!(bundle, reason, "a metric gate is out of bounds"),
        }
        if let Err(error) = self.leader.command(Command::MetricGate(result)).await {
            warn!(bundle, %error, "cannot record the result of the metric gates; they will be measured again");
        }
    }
}

async fn measure(check: Check, credentials_dir: Option<PathBuf>, slots: Arc<Semaphore>) -> (Check, Vec<Measurement>) {
    let _slot = slots.acquire().await;
    let mut measurements = Vec::new();
    // An untried change has the gates of earlier stages too, which can name other servers.
    for gates in check.gates.chunk_by(|(first, _), (second, _)| first == second) {
        let Some((server, _)) = gates.first() else { continue };
        let (own, dir) = (server.clone(), credentials_dir.clone());
        let client = spawn_blocking(move || client(&own, dir)).await;
        measurements.extend(match client.unwrap_or_else(|_| Err(panicked("loading credentials"))) {
            Ok(client) => join_all(gates.iter().map(|(_, gate)| query(&client, server, &gate.query))).await,
            Err(reason) => vec![Err(reason); gates.len()],
        });
    }
    (check, measurements)
}

/// Reads the credentials for each check, so that they can be rotated without a restart.
fn client(server: &PrometheusSpec, credentials_dir: Option<PathBuf>) -> Result<Client, String> {
    let access = hub_credentials::optional_access(credentials_dir.as_deref(), server.credentials.as_deref());
    let access = access.map_err(|error| error.to_string())?;
    let tls = hub_credentials::tls(&access).map_err(|error| error.to_string())?;
    let url = Url::parse(&server.url).map_err(|error| format!("prometheus.url is not valid: {error}"))?;
    let mut headers = HeaderMap::new();
    if let Some(login) = &access.login {
        let invalid = || format!("{}: the token is not valid in a header", access.location);
        headers.insert(AUTHORIZATION, hub_http::secret_header(&login.header()).ok_or_else(invalid)?);
    }
    let builder =
        hub_http::builder(&url, tls, Proxy::UnlessLoopback, Duration::from_secs(limits::METRIC_QUERY_SECS_MAX));
    builder.default_headers(headers).build().map_err(|error| format!("cannot set up TLS: {}", error_chain(error)))
}

async fn query(client: &Client, server: &PrometheusSpec, query: &str) -> Measurement {
    // By default, Thanos answers without the stores that are down. Other servers ignore the parameter.
    let fields = [("query", query), ("partial_response", "false")];
    // A POST has room for the names of thousands of clusters.
    let body = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let mut request = client.post(format!("{}/api/v1/query", server.url.trim_end_matches('/')));
    if let Some(tenant) = &server.tenant {
        request = request.header("X-Scope-OrgID", tenant);
    }
    let sent = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(body).send().await;
    let mut response = sent.map_err(|error| describe(server, error))?;
    let max = limits::METRIC_RESPONSE_BYTES_MAX;
    let Some(body) = hub_http::read_body(&mut response, max).await.map_err(|error| describe(server, error))? else {
        return Err(format!("the result is larger than {} MiB; aggregate it, for example with max()", max >> 20));
    };
    parse_response(response.status().as_u16(), &body)
}

fn describe(server: &PrometheusSpec, error: reqwest::Error) -> String {
    if error.is_timeout() {
        return format!("{} did not answer within {} s", server.url, limits::METRIC_QUERY_SECS_MAX);
    }
    format!("cannot reach {}: {}", server.url, hub_http::root_cause(error))
}
