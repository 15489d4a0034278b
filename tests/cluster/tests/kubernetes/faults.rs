//! Tests that a spoke reports API server faults and recovers from them: outages, latency, quotas, rejections and
//! throttling.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use spoke_core::limits;
use tests_cluster::proxy::{Proxy, ProxyAction, ProxyPolicy, RequestHead, status};
use tests_cluster::site::{Site, config_map};
use tests_tools::Options;
use tests_tools::fleet::{WAIT, wait_for_value};

type Fault = Box<dyn Fn(&RequestHead) -> ProxyAction + Send + Sync>;

/// A spoke behind a proxy.
struct ProxiedSite {
    site: Site,
    proxy: Proxy,
    fault: Arc<Mutex<Arc<Fault>>>,
}

impl ProxiedSite {
    fn start(name: &str) -> Result<Self> {
        let mut site = Site::start(Options::full(name))?;
        let none: Fault = Box::new(|_| ProxyAction::Forward);
        let fault = Arc::new(Mutex::new(Arc::new(none)));
        let shared = fault.clone();
        // Release the lock before calling the fault, which may block.
        let judge: ProxyPolicy = Arc::new(move |request| {
            let fault = shared.lock().clone();
            fault(request)
        });
        let proxy = Proxy::start(&site.cluster, &site.fleet.dir().join("proxied.json"), judge, Arc::new(|_| {}))?;
        site.join(proxy.kubeconfig())?;
        Ok(Self { site, proxy, fault })
    }

    fn set_fault(&self, fault: impl Fn(&RequestHead) -> ProxyAction + Send + Sync + 'static) {
        *self.fault.lock() = Arc::new(Box::new(fault));
    }

    fn clear_fault(&self) {
        self.set_fault(|_| ProxyAction::Forward);
    }

    fn bundle(&self, name: &str, objects: usize, value: &str) -> Result<()> {
        self.site.bundle(name, &format!("  namespace: {name}\n"))?;
        let text: String = (0..objects).map(|at| config_map(&format!("c{at}"), value)).collect();
        self.site.write(&format!("{name}/all.yaml"), &text)
    }
}

/// The proxy faults share one cluster and use separate bundles.
#[test]
#[ignore = "needs an API server"]
fn tolerates_slow_throttling_and_lossy_server() -> Result<()> {
    let proxied = ProxiedSite::start("faults")?;
    slow_server_gets_bounded_concurrency(&proxied)?;
    retry_after_is_honoured(&proxied)?;
    rejected_dry_run_does_not_block_apply(&proxied)?;
    lost_responses_create_no_duplicates(&proxied)?;
    rejected_write_blocks_later_stages(&proxied)?;
    changes_during_watch_gap_are_detected(&proxied)?;
    // Last, because its bundle stays throttled.
    throttled_requests_block_no_other_bundle(&proxied)
}

/// An API server on an old etcd answers a streamed list with an ERROR event of code 500.
#[test]
#[ignore = "needs an API server"]
fn a_failing_streamed_list_falls_back_to_pages() -> Result<()> {
    let proxied = ProxiedSite::start("paged")?;
    let site = &proxied.site;
    let error = status(500, "InternalError", "storage is unavailable", "");
    let event = format!("{{\"type\": \"ERROR\", \"object\": {}}}\n", error.lines().last().unwrap_or_default());
    let event = format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n{event}");
    let (streamed, pages_fail) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(true)));
    let (counter, failing) = (streamed.clone(), pages_fail.clone());
    proxied.set_fault(move |request| {
        if !request.path.contains("/api/v1/configmaps?") {
            return ProxyAction::Forward;
        }
        if request.path.contains("sendInitialEvents=true") {
            counter.fetch_add(1, Ordering::SeqCst);
            return ProxyAction::Respond(event.clone());
        }
        if failing.load(Ordering::SeqCst) { ProxyAction::Respond(error.clone()) } else { ProxyAction::Forward }
    });
    proxied.bundle("paged", 1, "1")?;
    site.fleet.repo.commit("all lists fail")?;
    site.wait_explained("main/paged", &["storage is unavailable"])?;

    pages_fail.store(false, Ordering::SeqCst);
    proxied.bundle("paged", 1, "2")?;
    site.settle("paged lists work")?;
    site.kubectl(&["patch", "configmap", "c0", "-n", "paged", "-p", r#"{"data":{"key":"drift"}}"#])?;
    site.wait_object("drift is corrected", ("configmap", "c0", "paged"), |found| {
        found.is_some_and(|item| item["data"]["key"] == "2")
    })?;
    let streamed = streamed.load(Ordering::SeqCst);
    ensure!((1..=2).contains(&streamed), "{streamed} streamed lists were requested");
    Ok(())
}

/// A slow server must not cause more concurrent requests. Lease and ledger requests bypass the limit and are not
/// counted.
fn slow_server_gets_bounded_concurrency(proxied: &ProxiedSite) -> Result<()> {
    let (now, peak) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let highest = peak.clone();
    proxied.set_fault(move |request| {
        let is_exempt = ["/leases/", "/drover-system/secrets"].iter().any(|part| request.path.contains(part));
        let counts = !request.is_watch() && !is_exempt;
        if counts {
            highest.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        }
        std::thread::sleep(Duration::from_millis(400));
        now.fetch_sub(usize::from(counts), Ordering::SeqCst);
        ProxyAction::Forward
    });
    proxied.bundle("slow", 20, "1")?;
    proxied.site.settle("a slow server")?;
    proxied.clear_fault();
    let peak = peak.load(Ordering::SeqCst);
    ensure!(
        (2..=limits::API_REQUESTS_MAX + limits::API_REQUESTS_SPARE).contains(&peak),
        "{peak} requests were in flight at once"
    );
    Ok(())
}

/// The path and time of each write.
type Writes = Arc<Mutex<Vec<(String, Instant)>>>;

/// Declares a bundle that fills the concurrency limit, and answers the first attempt of each of its writes with 429.
fn throttle_a_new_bundle(proxied: &ProxiedSite, name: &str, retry_after_secs: u64) -> Result<Writes> {
    let writes = Writes::default();
    let (log, prefix) = (writes.clone(), format!("/namespaces/{name}/configmaps/"));
    proxied.set_fault(move |request| {
        if !(request.is_write() && request.path.contains(&prefix)) {
            return ProxyAction::Forward;
        }
        let mut log = log.lock();
        let is_first = !log.iter().any(|(path, _)| *path == request.path);
        log.push((request.path.clone(), Instant::now()));
        if is_first {
            let header = format!("Retry-After: {retry_after_secs}\r\n");
            ProxyAction::Respond(status(429, "TooManyRequests", "the server is busy", &header))
        } else {
            ProxyAction::Forward
        }
    });
    proxied.bundle(name, limits::API_REQUESTS_MAX, "1")?;
    Ok(writes)
}

fn retry_after_is_honoured(proxied: &ProxiedSite) -> Result<()> {
    const SECS: u64 = 6;
    let writes = throttle_a_new_bundle(proxied, "throttled", SECS)?;
    proxied.site.settle("a throttling server")?;
    proxied.clear_fault();
    let writes = writes.lock();
    ensure!(writes.len() == 2 * limits::API_REQUESTS_MAX, "{writes:?}");
    for (path, first) in &writes[..] {
        let later = writes.iter().filter(|(other, at)| other == path && at > first);
        let waited: Vec<Duration> = later.map(|(_, at)| at.duration_since(*first)).collect();
        ensure!(waited.iter().all(|waited| waited.as_secs() >= SECS), "{path}: {waited:?}");
    }
    Ok(())
}

/// The retries are due later than a wait of the test may last, so the other bundle has to overtake them.
fn throttled_requests_block_no_other_bundle(proxied: &ProxiedSite) -> Result<()> {
    const SECS: u64 = limits::RETRY_AFTER_MILLIS_MAX / 1_000;
    const _: () = assert!(SECS > WAIT.as_secs());
    let writes = throttle_a_new_bundle(proxied, "waiting", SECS)?;
    proxied.site.fleet.repo.commit("a server that throttles for minutes")?;
    wait_for_value("the throttled writes", || Ok(writes.lock().len()), |count| *count == limits::API_REQUESTS_MAX)?;

    proxied.bundle("beside", 1, "1")?;
    proxied.site.fleet.repo.commit("another bundle")?;
    proxied.site.wait_object("the other bundle", ("configmap", "c0", "beside"), |found| found.is_some())?;
    ensure!(writes.lock().len() == limits::API_REQUESTS_MAX, "a write was retried early: {writes:?}");
    Ok(())
}

fn rejected_dry_run_does_not_block_apply(proxied: &ProxiedSite) -> Result<()> {
    proxied.bundle("rehearsed", 3, "1")?;
    proxied.site.settle("before there is a webhook")?;
    let saw_dry_run = Arc::new(AtomicBool::new(false));
    let dry_run_flag = saw_dry_run.clone();
    proxied.set_fault(move |request| {
        let refuses = request.path.contains("dryRun=All") && request.path.contains("/namespaces/rehearsed/");
        dry_run_flag.fetch_or(refuses, Ordering::Relaxed);
        match refuses {
            true => {
                let message = "admission webhook \"w.example.com\" does not support dry run";
                ProxyAction::Respond(status(400, "BadRequest", message, ""))
            }
            false => ProxyAction::Forward,
        }
    });
    proxied.bundle("rehearsed", 3, "2")?;
    proxied.site.settle("a webhook that refuses dry-runs")?;
    proxied.clear_fault();
    ensure!(saw_dry_run.load(Ordering::Relaxed), "no dry run was sent");
    ensure!(proxied.site.object("configmap", "c2", "rehearsed")?["data"]["key"] == "2");
    Ok(())
}

/// Drops every third response to a write.
fn lost_responses_create_no_duplicates(proxied: &ProxiedSite) -> Result<()> {
    let audit_offset = proxied.site.cluster.audit()?.len();
    let count = Arc::new(Mutex::new(0_usize));
    proxied.set_fault(move |request| {
        let mut count = count.lock();
        *count += usize::from(request.is_write());
        if request.is_write() && count.is_multiple_of(3) { ProxyAction::DropResponse } else { ProxyAction::Forward }
    });
    proxied.bundle("lost", 20, "1")?;
    proxied.site.settle("lost answers")?;
    proxied.clear_fault();
    let audit = proxied.site.cluster.audit()?;
    let created = audit
        .iter()
        .skip(audit_offset)
        .filter(|item| item.namespace == "lost" && item.code == 201 && item.verb == "patch");
    let created: Vec<&str> =
        created.filter(|item| !item.uri.contains("dryRun")).map(|item| item.name.as_str()).collect();
    ensure!(created.len() == 20, "{created:?}");
    Ok(())
}

/// The dry run succeeds and only the real write is rejected.
fn rejected_write_blocks_later_stages(proxied: &ProxiedSite) -> Result<()> {
    let site = &proxied.site;
    proxied.set_fault(|request| {
        match request.is_write() && request.path.contains("/namespaces/refused/configmaps/c3") {
            true => {
                ProxyAction::Respond(status(422, "Invalid", "ConfigMap \"c3\" is invalid: data: nobody likes it", ""))
            }
            false => ProxyAction::Forward,
        }
    });
    let workload = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\nspec:\n  selector: {matchLabels: {app: web}}\n  template:\n    \
                    metadata: {labels: {app: web}}\n    spec: {containers: [{name: run, image: registry.example/run}]}\n";
    proxied.bundle("refused", 12, "1")?;
    site.write("refused/workload.yaml", workload)?;
    site.fleet.repo.commit("add an object whose write is rejected")?;
    site.wait_explained("main/refused", &["ConfigMap refused/c3", "nobody likes it"])?;
    site.wait_sync("main/refused", "Failed")?;
    proxied.bundle("unrefused", 1, "1")?;
    site.fleet.repo.commit("another bundle")?;
    site.wait_sync("main/unrefused", "Applied")?;
    // A bundle is Failed from its first rejection on, while its other writes may be in flight.
    let list = || site.kubectl(&["get", "configmaps", "-n", "refused", "-l", "drover.dev/owner", "-o", "name"]);
    let created = wait_for_value("the other eleven objects", list, |names: &String| names.lines().count() >= 11)?;
    ensure!(created.lines().count() == 11 && !created.contains("/c3"), "{created}");
    ensure!(site.get("deployment", "web", "refused")?.is_none(), "the next stage did not wait");
    proxied.clear_fault();
    proxied.bundle("refused", 12, "2")?;
    site.settle("retry after the fault is cleared")?;
    site.object("deployment", "web", "refused").map(drop)
}

/// Closes the watches, edits an object, and expires the watches' resourceVersion: first with an HTTP 410, then with an
/// ERROR event.
fn changes_during_watch_gap_are_detected(proxied: &ProxiedSite) -> Result<()> {
    let site = &proxied.site;
    proxied.bundle("gap", 1, "1")?;
    site.settle("before the gap")?;
    let gone = status(410, "Expired", "too old resource version", "");
    let event = format!("{{\"type\": \"ERROR\", \"object\": {}}}\n", gone.lines().last().unwrap_or_default());
    let event = format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n{event}");
    for (at, answer) in [gone, event].into_iter().enumerate() {
        let (edit, refused) = (Arc::new(Mutex::new(0)), Arc::new(AtomicU64::new(0)));
        let mut edited = edit.lock();
        let (oldest_version, count) = (edit.clone(), refused.clone());
        proxied.set_fault(move |request| {
            if !request.is_watch() || !request.path.contains("/configmaps?") {
                return ProxyAction::Forward;
            }
            // Blocks until the edit is done.
            let oldest_version = *oldest_version.lock();
            let from = request.path.split('&').find_map(|part| part.strip_prefix("resourceVersion=")?.parse().ok());
            if from.is_none_or(|from: u64| from == 0 || from >= oldest_version) {
                return ProxyAction::Forward;
            }
            count.fetch_add(1, Ordering::SeqCst);
            ProxyAction::Respond(answer.clone())
        });
        proxied.proxy.end_watches();
        site.kubectl(&["patch", "configmap", "c0", "-n", "gap", "-p", r#"{"data":{"key":"theirs"}}"#])?;
        let version = site.object("configmap", "c0", "gap")?["metadata"]["resourceVersion"].clone();
        *edited = version.as_str().context("no resourceVersion")?.parse()?;
        drop(edited);
        site.wait_object("drift is corrected", ("configmap", "c0", "gap"), |found| {
            found.is_some_and(|item| item["data"]["key"] == "1")
        })?;
        ensure!(refused.load(Ordering::SeqCst) > 0, "case {at}: no watch resumed from before the edit");
    }
    proxied.clear_fault();
    Ok(())
}

/// The spoke reports and retries rejected requests without blocking other bundles.
#[test]
#[ignore = "needs an API server"]
fn recovers_from_quota_webhook_and_server_outages() -> Result<()> {
    let mut site = Site::joined(Options::full("refusing"))?;
    waits_for_exhausted_quota(&site)?;
    waits_for_unavailable_webhook(&site)?;
    webhook_blocking_the_ledger_can_be_fixed_from_git(&mut site)?;
    recovers_from_server_crash_during_apply(&mut site)?;
    restores_deleted_namespace_and_its_objects(&site)
}

fn bundle(site: &Site, name: &str, objects: usize) -> Result<()> {
    site.bundle(name, &format!("  namespace: {name}\n"))?;
    let text: String = (0..objects).map(|at| config_map(&format!("c{at}"), "1")).collect();
    site.write(&format!("{name}/all.yaml"), &text)
}

fn waits_for_exhausted_quota(site: &Site) -> Result<()> {
    site.kubectl(&["create", "namespace", "full"])?;
    site.kubectl(&["create", "quota", "few", "-n", "full", "--hard=count/configmaps=3"])?;
    site.wait_object("the quota usage is calculated", ("quota", "few", "full"), |found| {
        found.is_some_and(|item| item["status"]["used"]["count/configmaps"] == "1")
    })?;
    bundle(site, "full", 4)?;
    site.fleet.repo.commit("more than the quota allows")?;
    site.wait_explained("main/full", &["exceeded quota"])?;
    ensure!(site.wait_sync("main/full", "Waiting")?["sync"] == "Waiting");
    // Objects are created up to the quota, which also counts kube-root-ca.crt.
    let list = || site.kubectl(&["get", "configmaps", "-n", "full", "-o", "name"]);
    let names = wait_for_value("the quota to be used up", list, |names: &String| names.lines().count() >= 3)?;
    ensure!(names.lines().count() == 3, "{names}");
    site.kubectl(&["delete", "quota", "few", "-n", "full"])?;
    site.settle("remove the quota")
}

fn waits_for_unavailable_webhook(site: &Site) -> Result<()> {
    let configuration = r#"
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: down}
webhooks:
- name: down.example.com
  sideEffects: None
  failurePolicy: Fail
  timeoutSeconds: 1
  admissionReviewVersions: [v1]
  clientConfig: {service: {name: nobody, namespace: default, path: /}}
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: refusing}}
  rules: [{apiGroups: [""], apiVersions: [v1], resources: [configmaps], operations: [CREATE]}]
"#;
    site.cluster.kubectl_text(["create", "-f", "-"], configuration)?;
    bundle(site, "refusing", 2)?;
    site.bundle("beside", "  namespace: beside\n")?;
    site.write("beside/all.yaml", &config_map("c", "1"))?;
    site.fleet.repo.commit("a webhook that is down")?;
    site.wait_explained("main/refusing", &["down.example.com"])?;
    site.wait_sync("main/refusing", "Waiting")?;
    site.wait_sync("main/beside", "Applied")?;
    site.kubectl(&["delete", "validatingwebhookconfiguration", "down"])?;
    site.settle("without the webhook")
}

/// A policy engine that is down also blocks the ledger's Secrets. A fix from Git must still be applied.
fn webhook_blocking_the_ledger_can_be_fixed_from_git(site: &mut Site) -> Result<()> {
    let configuration = |policy: &str| {
        format!(
            "apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {{name: locked}}
webhooks:
- name: locked.example.com
  sideEffects: None
  failurePolicy: {policy}
  timeoutSeconds: 1
  admissionReviewVersions: [v1]
  clientConfig: {{url: 'https://127.0.0.1:1/'}}
  rules: [{{apiGroups: [''], apiVersions: [v1], resources: [secrets], operations: ['*']}}]
"
        )
    };
    site.bundle("policy", "")?;
    site.write("policy/webhook.yaml", &configuration("Fail"))?;
    site.settle("a webhook that refuses all Secrets")?;
    bundle(site, "meanwhile", 2)?;
    site.settle("add another bundle")?;
    site.wait_spoke_status("locked.example.com")?;
    // The ledger still survives a restart.
    site.kill_spoke()?;
    site.kubectl(&["delete", "configmap", "c1", "-n", "meanwhile"])?;
    site.start_spoke()?;
    site.wait_object("the object is recreated", ("configmap", "c1", "meanwhile"), |found| found.is_some())?;
    site.write("policy/webhook.yaml", &configuration("Ignore"))?;
    site.settle("the repair")?;
    let packs = site.fleet.spoke_dir(site.name()).join("packs");
    tests_tools::fleet::wait_for("the ledger is in the cluster again", || {
        Ok(std::fs::read_dir(&packs)?.flatten().all(|item| !item.file_name().to_string_lossy().ends_with(".record")))
    })
}

fn recovers_from_server_crash_during_apply(site: &mut Site) -> Result<()> {
    let before = site.kubectl(&["get", "configmaps", "-n", "refusing", "-o", "jsonpath={.items[*].metadata.uid}"])?;
    let audit_offset = site.cluster.audit()?.len();
    bundle(site, "killed", 60)?;
    let commit = site.fleet.repo.commit("a large change")?;
    tests_tools::fleet::wait_for("the apply has started", || {
        let audit = site.cluster.audit()?;
        Ok(audit
            .iter()
            .skip(audit_offset)
            .any(|item| item.namespace == "killed" && item.code == 201 && item.resource == "configmaps"))
    })?;
    site.cluster.stop_apiserver();
    site.wait_spoke_status("cannot reach the API server")?;
    site.cluster.start_apiserver()?;
    let settled = site.fleet.wait_settled(&commit);
    settled.with_context(|| site.fleet.spoke_log(site.name()))?;
    let created = site.kubectl(&["get", "configmaps", "-n", "killed", "-l", "drover.dev/owner", "-o", "name"])?;
    ensure!(created.lines().count() == 60, "{created}");
    let after = site.kubectl(&["get", "configmaps", "-n", "refusing", "-o", "jsonpath={.items[*].metadata.uid}"])?;
    ensure!(before == after, "existing objects were recreated");
    Ok(())
}

fn restores_deleted_namespace_and_its_objects(site: &Site) -> Result<()> {
    let count = || -> Result<usize> {
        let args = ["get", "configmaps", "-n", "killed", "-l", "drover.dev/owner", "-o", "name", "--ignore-not-found"];
        Ok(site.kubectl(&args)?.lines().count())
    };
    let uid = site.object("namespace", "killed", "")?["metadata"]["uid"].clone();
    site.kubectl(&["delete", "namespace", "killed", "--wait=false"])?;
    tests_tools::fleet::wait_for("the namespace and its objects are recreated", || {
        let now = site.get("namespace", "killed", "")?;
        Ok(now.is_some_and(|item| item["metadata"]["uid"] != uid) && count()? == 60)
    })
    .with_context(|| format!("{:?} objects\n{}", count(), site.fleet.spoke_log(site.name())))?;
    site.wait_sync("main/killed", "Applied").map(drop)
}

/// Hanging requests use up only their own bundle's concurrency limit.
#[test]
#[ignore = "needs an API server"]
fn hanging_webhook_delays_only_its_own_bundle() -> Result<()> {
    const OBJECTS: usize = 40;
    let site = Site::joined(Options::bare("hanging"))?;
    // Accepts connections but never responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    let configuration = format!(
        "apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {{name: hanging}}
webhooks:
- name: hanging.example.com
  sideEffects: None
  failurePolicy: Fail
  timeoutSeconds: 10
  admissionReviewVersions: [v1]
  clientConfig: {{url: 'https://{}/'}}
  namespaceSelector: {{matchLabels: {{kubernetes.io/metadata.name: hangs}}}}
  rules: [{{apiGroups: [''], apiVersions: [v1], resources: [configmaps], operations: ['*']}}]
",
        silent.local_addr()?
    );
    site.cluster.kubectl_text(["create", "-f", "-"], &configuration)?;
    bundle(&site, "hangs", OBJECTS)?;
    site.fleet.repo.commit("a bundle whose requests hang")?;
    site.wait_explained("main/hangs", &["hanging.example.com"])?;
    let answered = || -> Result<usize> {
        let hung = |item: &&tests_tools::audit::Entry| {
            item.namespace == "hangs" && item.resource == "configmaps" && item.code >= 500
        };
        Ok(site.cluster.audit()?.iter().filter(hung).count())
    };
    let before = answered()?;
    bundle(&site, "beside", OBJECTS)?;
    site.fleet.repo.commit("and another one")?;
    site.wait_sync("main/beside", "Applied")?;
    let timed_out = answered()? - before;
    ensure!(timed_out <= 2 * limits::API_REQUESTS_MAX, "it waited for {timed_out} requests that hung");
    Ok(())
}
