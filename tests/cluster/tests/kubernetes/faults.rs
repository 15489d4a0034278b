//! A real spoke while its API server is in trouble: killed, slow, full, refusing, throttling. It
//! waits, says what for, and goes on by itself.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use proto_model::limits;
use tests_cluster::proxy::{Judge, Proxy, Seen, Verdict, status};
use tests_cluster::site::{Site, config_map};
use tests_tools::Options;

/// What the proxy does to requests.
type Fault = Box<dyn Fn(&Seen) -> Verdict + Send + Sync>;

/// A spoke behind a proxy.
struct Behind {
    site: Site,
    proxy: Proxy,
    fault: Arc<Mutex<Arc<Fault>>>,
}

impl Behind {
    fn start(name: &str) -> Result<Self> {
        let mut site = Site::start(Options::full(name))?;
        let none: Fault = Box::new(|_| Verdict::Pass);
        let fault = Arc::new(Mutex::new(Arc::new(none)));
        let shared = fault.clone();
        // The lock is not held while a fault takes its time.
        let judge: Judge = Arc::new(move |seen| {
            let fault = shared.lock().unwrap().clone();
            fault(seen)
        });
        let proxy = Proxy::start(&site.cluster, &site.fleet.dir().join("proxied.json"), judge, Arc::new(|_| {}))?;
        site.join(proxy.kubeconfig())?;
        Ok(Self { site, proxy, fault })
    }

    fn with(&self, fault: impl Fn(&Seen) -> Verdict + Send + Sync + 'static) {
        *self.fault.lock().unwrap() = Arc::new(Box::new(fault));
    }

    fn without(&self) {
        self.with(|_| Verdict::Pass);
    }

    /// A bundle of some ConfigMaps.
    fn bundle(&self, name: &str, objects: usize, value: &str) -> Result<()> {
        self.site.bundle(name, &format!("  namespace: {name}\n"))?;
        let text: String = (0..objects).map(|at| config_map(&format!("c{at}"), value)).collect();
        self.site.write(&format!("{name}/all.yaml"), &text)
    }
}

/// One cluster serves all faults of a proxy: each has a bundle of its own.
#[test]
fn slow_throttling_and_dry_run_refusing_servers_are_lived_with() -> Result<()> {
    let behind = Behind::start("faults")?;
    a_slow_server_is_waited_for(&behind)?;
    retry_after_is_honoured(&behind)?;
    a_webhook_that_refuses_dry_runs_is_no_refusal(&behind)?;
    lost_answers_make_nothing_twice(&behind)?;
    a_refusal_at_the_write_stops_what_comes_after(&behind)?;
    what_happened_while_nobody_watched_is_seen(&behind)
}

/// An API server on an old etcd answers a streamed list with an ERROR event of code 500.
#[test]
fn a_failing_streamed_list_falls_back_to_pages() -> Result<()> {
    let behind = Behind::start("paged")?;
    let site = &behind.site;
    let error = status(500, "InternalError", "storage is unavailable", "");
    let event = format!("{{\"type\": \"ERROR\", \"object\": {}}}\n", error.lines().last().unwrap_or_default());
    let event = format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n{event}");
    let (streamed, pages_fail) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(true)));
    let (counter, failing) = (streamed.clone(), pages_fail.clone());
    behind.with(move |seen| {
        if !seen.path.contains("/api/v1/configmaps?") {
            return Verdict::Pass;
        }
        if seen.path.contains("sendInitialEvents=true") {
            counter.fetch_add(1, Ordering::SeqCst);
            return Verdict::Answer(event.clone());
        }
        if failing.load(Ordering::SeqCst) { Verdict::Answer(error.clone()) } else { Verdict::Pass }
    });
    behind.bundle("paged", 1, "1")?;
    site.fleet.repo.commit("all lists fail")?;
    site.wait_explained("main/paged", &["storage is unavailable"])?;

    pages_fail.store(false, Ordering::SeqCst);
    behind.bundle("paged", 1, "2")?;
    site.settle("paged lists work")?;
    site.kubectl(&["patch", "configmap", "c0", "-n", "paged", "-p", r#"{"data":{"key":"drift"}}"#])?;
    site.wait_object("drift is corrected", ("configmap", "c0", "paged"), |found| {
        found.is_some_and(|one| one["data"]["key"] == "2")
    })?;
    let streamed = streamed.load(Ordering::SeqCst);
    ensure!((1..=2).contains(&streamed), "{streamed} streamed lists were requested");
    Ok(())
}

/// It gets no more requests at once because it is slow. Those for the Lease and the ledger wait for no others, and are
/// not counted.
fn a_slow_server_is_waited_for(behind: &Behind) -> Result<()> {
    let (now, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let highest = most.clone();
    behind.with(move |seen| {
        let is_apart = ["/leases/", "/drover-system/secrets"].iter().any(|part| seen.path.contains(part));
        let counts = !seen.is_watch() && !is_apart;
        if counts {
            highest.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        }
        std::thread::sleep(Duration::from_millis(400));
        now.fetch_sub(usize::from(counts), Ordering::SeqCst);
        Verdict::Pass
    });
    behind.bundle("slow", 20, "1")?;
    behind.site.settle("a slow server")?;
    behind.without();
    let most = most.load(Ordering::SeqCst);
    ensure!(
        (2..=limits::API_REQUESTS_MAX + limits::API_REQUESTS_SPARE).contains(&most),
        "{most} requests were under way at once"
    );
    Ok(())
}

/// 429 with Retry-After for the first try of each write: none comes again before its time, and as many as a spoke may
/// have under way take nobody else's turn meanwhile.
fn retry_after_is_honoured(behind: &Behind) -> Result<()> {
    const SECS: u64 = 6;
    let tried: Arc<Mutex<Vec<(String, Instant)>>> = Arc::default();
    let beside: Arc<Mutex<Option<Instant>>> = Arc::default();
    let (log, other) = (tried.clone(), beside.clone());
    behind.with(move |seen| {
        if seen.is_write() && seen.path.contains("/namespaces/beside/configmaps/") {
            other.lock().unwrap().get_or_insert_with(Instant::now);
        }
        if !(seen.is_write() && seen.path.contains("/namespaces/throttled/configmaps/")) {
            return Verdict::Pass;
        }
        let mut log = log.lock().unwrap();
        let is_first = !log.iter().any(|(path, _)| *path == seen.path);
        log.push((seen.path.clone(), Instant::now()));
        if is_first {
            let header = format!("Retry-After: {SECS}\r\n");
            Verdict::Answer(status(429, "TooManyRequests", "the server is busy", &header))
        } else {
            Verdict::Pass
        }
    });
    behind.bundle("throttled", limits::API_REQUESTS_MAX, "1")?;
    behind.bundle("beside", 1, "1")?;
    behind.site.settle("a throttling server")?;
    behind.without();
    let tried = tried.lock().unwrap();
    ensure!(tried.len() == 16, "{tried:?}");
    for (path, first) in &tried[..] {
        let later = tried.iter().filter(|(other, at)| other == path && at > first);
        let waited: Vec<Duration> = later.map(|(_, at)| at.duration_since(*first)).collect();
        ensure!(waited.iter().all(|waited| waited.as_secs() >= SECS), "{path}: {waited:?}");
    }
    let beside = beside.lock().unwrap().context("nothing was written beside")?;
    let again = tried.iter().map(|(_, at)| *at).max().context("nothing was tried")?;
    ensure!(beside < again, "another bundle waited until throttled requests were tried again");
    Ok(())
}

fn a_webhook_that_refuses_dry_runs_is_no_refusal(behind: &Behind) -> Result<()> {
    behind.bundle("rehearsed", 3, "1")?;
    behind.site.settle("before there is a webhook")?;
    let is_asked = Arc::new(AtomicBool::new(false));
    let asked = is_asked.clone();
    behind.with(move |seen| {
        let refuses = seen.path.contains("dryRun=All") && seen.path.contains("/namespaces/rehearsed/");
        asked.fetch_or(refuses, Ordering::Relaxed);
        match refuses {
            true => {
                let message = "admission webhook \"w.example.com\" does not support dry run";
                Verdict::Answer(status(400, "BadRequest", message, ""))
            }
            false => Verdict::Pass,
        }
    });
    behind.bundle("rehearsed", 3, "2")?;
    behind.site.settle("a webhook that refuses dry-runs")?;
    behind.without();
    ensure!(is_asked.load(Ordering::Relaxed), "nothing was rehearsed");
    ensure!(behind.site.object("configmap", "c2", "rehearsed")?["data"]["key"] == "2");
    Ok(())
}

/// Every third answer to a write never arrives.
fn lost_answers_make_nothing_twice(behind: &Behind) -> Result<()> {
    let mark = behind.site.cluster.audit()?.len();
    let count = Arc::new(Mutex::new(0_usize));
    behind.with(move |seen| {
        let mut count = count.lock().unwrap();
        *count += usize::from(seen.is_write());
        if seen.is_write() && count.is_multiple_of(3) { Verdict::Lose } else { Verdict::Pass }
    });
    behind.bundle("lost", 20, "1")?;
    behind.site.settle("lost answers")?;
    behind.without();
    let audit = behind.site.cluster.audit()?;
    let made = audit.iter().skip(mark).filter(|one| one.namespace == "lost" && one.code == 201 && one.verb == "patch");
    let made: Vec<&str> = made.filter(|one| !one.uri.contains("dryRun")).map(|one| one.name.as_str()).collect();
    ensure!(made.len() == 20, "{made:?}");
    Ok(())
}

/// A dry-run would have told of what is wrong with an object; here only the write does.
fn a_refusal_at_the_write_stops_what_comes_after(behind: &Behind) -> Result<()> {
    let site = &behind.site;
    behind.with(|seen| match seen.is_write() && seen.path.contains("/namespaces/refused/configmaps/c3") {
        true => Verdict::Answer(status(422, "Invalid", "ConfigMap \"c3\" is invalid: data: nobody likes it", "")),
        false => Verdict::Pass,
    });
    let workload = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\nspec:\n  selector: {matchLabels: {app: web}}\n  template:\n    \
                    metadata: {labels: {app: web}}\n    spec: {containers: [{name: run, image: registry.example/run}]}\n";
    behind.bundle("refused", 12, "1")?;
    site.write("refused/workload.yaml", workload)?;
    site.fleet.repo.commit("what is refused at the write")?;
    site.wait_explained("main/refused", &["ConfigMap refused/c3", "nobody likes it"])?;
    site.wait_sync("main/refused", "Failed")?;
    behind.bundle("unrefused", 1, "1")?;
    site.fleet.repo.commit("another bundle")?;
    site.wait_sync("main/unrefused", "Applied")?;
    let made = site.kubectl(&["get", "configmaps", "-n", "refused", "-l", "drover.dev/owner", "-o", "name"])?;
    ensure!(made.lines().count() == 11 && !made.contains("/c3"), "{made}");
    ensure!(site.get("deployment", "web", "refused")?.is_none(), "the next stage did not wait");
    behind.without();
    behind.bundle("refused", 12, "2")?;
    site.settle("what is accepted")?;
    site.object("deployment", "web", "refused").map(drop)
}

/// Watches end, somebody edits, and the server has forgotten where the watches were: once as an answer, once as an
/// event.
fn what_happened_while_nobody_watched_is_seen(behind: &Behind) -> Result<()> {
    let site = &behind.site;
    behind.bundle("gap", 1, "1")?;
    site.settle("before the gap")?;
    let gone = status(410, "Expired", "too old resource version", "");
    let event = format!("{{\"type\": \"ERROR\", \"object\": {}}}\n", gone.lines().last().unwrap_or_default());
    let event = format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n{event}");
    for (at, answer) in [gone, event].into_iter().enumerate() {
        let (edit, refused) = (Arc::new(Mutex::new(0)), Arc::new(AtomicU64::new(0)));
        let mut edited = edit.lock().unwrap();
        let (forgotten, count) = (edit.clone(), refused.clone());
        behind.with(move |seen| {
            if !seen.is_watch() || !seen.path.contains("/configmaps?") {
                return Verdict::Pass;
            }
            // It waits until the edit is made.
            let forgotten = *forgotten.lock().unwrap();
            let from = seen.path.split('&').find_map(|part| part.strip_prefix("resourceVersion=")?.parse().ok());
            if from.is_none_or(|from: u64| from == 0 || from >= forgotten) {
                return Verdict::Pass;
            }
            count.fetch_add(1, Ordering::SeqCst);
            Verdict::Answer(answer.clone())
        });
        behind.proxy.end_watches();
        site.kubectl(&["patch", "configmap", "c0", "-n", "gap", "-p", r#"{"data":{"key":"theirs"}}"#])?;
        let version = site.object("configmap", "c0", "gap")?["metadata"]["resourceVersion"].clone();
        *edited = version.as_str().context("no resourceVersion")?.parse()?;
        drop(edited);
        site.wait_object("it is put right", ("configmap", "c0", "gap"), |found| {
            found.is_some_and(|one| one["data"]["key"] == "1")
        })?;
        ensure!(refused.load(Ordering::SeqCst) > 0, "way {at}: no watch went on from before the edit");
    }
    behind.without();
    Ok(())
}

/// Whatever the server refuses of a bundle is waited for, and said; nobody else is held up.
#[test]
fn full_refusing_and_killed_servers_are_lived_with() -> Result<()> {
    let mut site = Site::joined(Options::full("refusing"))?;
    a_quota_that_is_used_up_is_waited_for(&site)?;
    a_webhook_whose_service_is_down_is_waited_for(&site)?;
    a_webhook_over_the_ledger_does_not_keep_out_its_own_repair(&mut site)?;
    a_server_that_is_killed_in_the_middle_is_waited_for(&mut site)?;
    a_deleted_namespace_comes_back_with_all_it_held(&site)
}

fn bundle(site: &Site, name: &str, objects: usize) -> Result<()> {
    site.bundle(name, &format!("  namespace: {name}\n"))?;
    let text: String = (0..objects).map(|at| config_map(&format!("c{at}"), "1")).collect();
    site.write(&format!("{name}/all.yaml"), &text)
}

fn a_quota_that_is_used_up_is_waited_for(site: &Site) -> Result<()> {
    site.kubectl(&["create", "namespace", "full"])?;
    site.kubectl(&["create", "quota", "few", "-n", "full", "--hard=count/configmaps=3"])?;
    site.wait_object("it is counted", ("quota", "few", "full"), |found| {
        found.is_some_and(|one| one["status"]["used"]["count/configmaps"] == "1")
    })?;
    bundle(site, "full", 4)?;
    site.fleet.repo.commit("more than the quota allows")?;
    site.wait_explained("main/full", &["exceeded quota"])?;
    ensure!(site.wait_sync("main/full", "Waiting")?["sync"] == "Waiting");
    // What there was room for is there: kube-root-ca.crt is one of the three.
    let names = site.kubectl(&["get", "configmaps", "-n", "full", "-o", "name"])?;
    ensure!(names.lines().count() == 3, "{names}");
    site.kubectl(&["delete", "quota", "few", "-n", "full"])?;
    site.settle("there is room")
}

fn a_webhook_whose_service_is_down_is_waited_for(site: &Site) -> Result<()> {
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

/// A policy engine that is down refuses the ledger's Secrets as well; its repair comes by Git, and must get in.
fn a_webhook_over_the_ledger_does_not_keep_out_its_own_repair(site: &mut Site) -> Result<()> {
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
    site.settle("others go on")?;
    site.wait_spoke_says("locked.example.com")?;
    // What it knows is durable all the same.
    site.kill_spoke()?;
    site.kubectl(&["delete", "configmap", "c1", "-n", "meanwhile"])?;
    site.start_spoke()?;
    site.wait_object("it is made again", ("configmap", "c1", "meanwhile"), |found| found.is_some())?;
    site.write("policy/webhook.yaml", &configuration("Ignore"))?;
    site.settle("the repair")?;
    let packs = site.fleet.spoke_dir(site.name()).join("packs");
    tests_tools::fleet::wait_for("the ledger is in the cluster again", || {
        Ok(std::fs::read_dir(&packs)?.flatten().all(|one| !one.file_name().to_string_lossy().ends_with(".record")))
    })
}

fn a_server_that_is_killed_in_the_middle_is_waited_for(site: &mut Site) -> Result<()> {
    let before = site.kubectl(&["get", "configmaps", "-n", "refusing", "-o", "jsonpath={.items[*].metadata.uid}"])?;
    let mark = site.cluster.audit()?.len();
    bundle(site, "killed", 60)?;
    let commit = site.fleet.repo.commit("a large change")?;
    tests_tools::fleet::wait_for("the change is under way", || {
        let audit = site.cluster.audit()?;
        Ok(audit
            .iter()
            .skip(mark)
            .any(|one| one.namespace == "killed" && one.code == 201 && one.resource == "configmaps"))
    })?;
    site.cluster.stop_apiserver();
    site.wait_spoke_says("the API server does not answer")?;
    site.cluster.start_apiserver()?;
    let settled = site.fleet.wait_settled(&commit);
    settled.with_context(|| site.fleet.spoke_log(site.name()))?;
    let made = site.kubectl(&["get", "configmaps", "-n", "killed", "-l", "drover.dev/owner", "-o", "name"])?;
    ensure!(made.lines().count() == 60, "{made}");
    let after = site.kubectl(&["get", "configmaps", "-n", "refusing", "-o", "jsonpath={.items[*].metadata.uid}"])?;
    ensure!(before == after, "what was there was made anew");
    Ok(())
}

fn a_deleted_namespace_comes_back_with_all_it_held(site: &Site) -> Result<()> {
    let count = || -> Result<usize> {
        let args = ["get", "configmaps", "-n", "killed", "-l", "drover.dev/owner", "-o", "name", "--ignore-not-found"];
        Ok(site.kubectl(&args)?.lines().count())
    };
    let uid = site.object("namespace", "killed", "")?["metadata"]["uid"].clone();
    site.kubectl(&["delete", "namespace", "killed", "--wait=false"])?;
    tests_tools::fleet::wait_for("the namespace and all in it are back", || {
        let now = site.get("namespace", "killed", "")?;
        Ok(now.is_some_and(|one| one["metadata"]["uid"] != uid) && count()? == 60)
    })
    .with_context(|| format!("{:?} objects\n{}", count(), site.fleet.spoke_log(site.name())))?;
    site.wait_sync("main/killed", "Applied").map(drop)
}

/// Requests that hang take up what one bundle may have under way, and no more.
#[test]
fn a_webhook_that_hangs_holds_up_its_own_bundle_alone() -> Result<()> {
    const OBJECTS: usize = 40;
    let site = Site::joined(Options::bare("hanging"))?;
    // It takes connections, and never says a word.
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
        let hung = |one: &&tests_tools::audit::Entry| {
            one.namespace == "hangs" && one.resource == "configmaps" && one.code >= 500
        };
        Ok(site.cluster.audit()?.iter().filter(hung).count())
    };
    let before = answered()?;
    bundle(&site, "beside", OBJECTS)?;
    site.fleet.repo.commit("and another one")?;
    site.wait_sync("main/beside", "Applied")?;
    let meanwhile = answered()? - before;
    ensure!(meanwhile <= 2 * limits::API_REQUESTS_MAX, "it waited for {meanwhile} requests that hung");
    Ok(())
}
