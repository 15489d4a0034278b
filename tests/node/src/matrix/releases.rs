//! Builds the two releases of each cell: `good`, which is installed first, and `next`, which is under test.

use serde_json::{Value as Json, json};

use super::cell::{
    CRASH_GRACE, Cell, DISTURBED_NODE, Disturbance, Fault, Kind, SOAK, SPARE_NODE, STABLE_NODE, Workload,
};
use crate::bundle::Release;
use crate::cluster::Cluster;
use crate::manifests::{App, GOOD, NEXT, SERVE, object};

/// The ConfigMap that holds [`Cell::marker`], and its key.
pub(super) const MARKER: &str = "marker";
/// A Deployment that no release changes. It crashes once a ConfigMap of the same name sets `BROKEN`.
pub(super) const PRINTER: &str = "printer";
const HOSTNAME: &str = "kubernetes.io/hostname";

/// The ConfigMap that the paused Deployment reads. Each release has its own, as with a generator.
pub(super) fn settings_name(release: &str) -> String {
    format!("settings-{release}")
}

pub(super) fn build(cluster: &Cluster, cell: &Cell, release: &str) -> Release {
    let keeps_pods = matches!(cell.kind, Kind::Bad(Fault::Selector | Fault::TargetPort | Fault::PortNumber));
    let mut app = App::new(cluster, &cell.name, if keeps_pods { GOOD } else { release });
    app.container()["ports"] = json!([{"name": "http", "containerPort": 8080}]);
    app.service["spec"]["ports"][0]["targetPort"] = "http".into();
    place(&mut app, cell);
    let extra = match cell.kind {
        Kind::Good(workload) => shape_good(cluster, &mut app, workload, release),
        Kind::Bad(fault) => shape_bad(&mut app, cell, fault, release),
    };
    if let (Kind::Bad(fault), NEXT) = (cell.kind, release) {
        inject(&mut app, fault);
    }
    let mut marker = object("v1", "ConfigMap", MARKER);
    marker["data"] = json!({MARKER: cell.marker(release)});

    let mut built = Release::of(&app);
    built.objects.extend(extra.into_iter().chain([marker]));
    built.objects.extend((cell.disturbance == Disturbance::Scaling).then(|| autoscaler(&app, &cell.name)));
    if release == GOOD {
        return built;
    }
    built.policy["waves"][0]["soak"] = format!("{}s", SOAK.as_secs()).into();
    // The kubelet's back-off after the second exit can take the whole usual grace period.
    let back_off_secs = if cell.kind == Kind::Good(Workload::ExitsTwice) { 10 } else { 0 };
    built.with_deadline(cell.disturbance.deadline().as_secs()).with_crash_grace(CRASH_GRACE.as_secs() + back_off_secs)
}

/// A drain evicts a Pod of every workload. A dead node spares single Pods, so that each Service works before the update.
fn place(app: &mut App, cell: &Cell) {
    app.workload["spec"]["replicas"] = cell.replicas().into();
    if cell.replicas() > 1 {
        let labels = app.workload["spec"]["template"]["metadata"]["labels"].clone();
        app.pod()["topologySpreadConstraints"] = json!([{
            "topologyKey": HOSTNAME,
            "maxSkew": 1,
            "whenUnsatisfiable": "DoNotSchedule",
            "nodeTaintsPolicy": "Honor",
            "labelSelector": {"matchLabels": labels},
        }]);
    } else {
        let node = if cell.disturbance == Disturbance::Drain { DISTURBED_NODE } else { SPARE_NODE };
        let preference = json!({"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": [node]}]});
        app.pod()["affinity"]["nodeAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"] =
            json!([{"weight": 100, "preference": preference}]);
    }
}

/// Returns a further object of the release.
fn shape_good(cluster: &Cluster, app: &mut App, workload: Workload, release: &str) -> Option<Json> {
    match workload {
        Workload::Deployment => {
            app.workload["spec"]["strategy"] = json!({"rollingUpdate": {"maxSurge": "100%"}});
            // An added Pod must be unready for long enough to be reported.
            app.set_script(&format!("sleep 4; {SERVE} -f"));
        }
        Workload::SlowStarter | Workload::ExitsTwice if release == GOOD => {}
        Workload::SlowStarter => app.set_script(&format!("sleep 20; {SERVE} -f")),
        Workload::ExitsTwice => {
            mount(app, json!({"emptyDir": {}}));
            let exit_twice = "for run in /data/1 /data/2; do mkdir $run && sleep 4 && exit 1; done";
            app.set_script(&format!("{exit_twice}; {SERVE} -f"));
        }
        Workload::DaemonSet => {
            make_daemon_set(app);
            app.pod()["tolerations"] = json!([{"operator": "Exists"}]);
        }
        Workload::StatefulSet => {
            app.workload["kind"] = "StatefulSet".into();
            app.workload["spec"]["serviceName"] = app.service["metadata"]["name"].clone();
        }
        Workload::BesideOldCrash => {
            let mut printer = App::new(cluster, PRINTER, GOOD);
            printer.pod()["nodeSelector"] = json!({HOSTNAME: STABLE_NODE});
            printer.container()["envFrom"] = json!([{"configMapRef": {"name": PRINTER, "optional": true}}]);
            printer.set_script(&format!("test -z \"$BROKEN\" || exit 7; {SERVE} -f"));
            return Some(printer.workload);
        }
        Workload::Paused => {
            app.container()["envFrom"] = json!([{"configMapRef": {"name": settings_name(release)}}]);
            return Some(object("v1", "ConfigMap", &settings_name(release)));
        }
    }
    None
}

/// Returns a further object of the release. No old Pod outlasts a crashing update, so only a rollback restores the Service.
fn shape_bad(app: &mut App, cell: &Cell, fault: Fault, release: &str) -> Option<Json> {
    match fault {
        Fault::LivenessLoop | Fault::Selector | Fault::TargetPort | Fault::PortNumber => {}
        Fault::NoNodes => make_daemon_set(app),
        // Recreate would wait for the Pod on a dead node.
        Fault::Crash => app.workload["spec"]["strategy"] = json!({"rollingUpdate": {"maxUnavailable": "100%"}}),
        Fault::NewClaim | Fault::GrownClaim | Fault::Migration => {
            app.workload["spec"]["strategy"] = json!({"type": "Recreate"});
        }
    }
    match (fault, release) {
        (Fault::NewClaim, NEXT) | (Fault::GrownClaim, GOOD) => Some(claim(app, "10Gi")),
        (Fault::GrownClaim, _) => Some(claim(app, "20Gi")),
        (Fault::Migration, _) => Some(migration(app.clone(), &cell.name, if release == GOOD { 1 } else { 2 })),
        _ => None,
    }
}

fn inject(app: &mut App, fault: Fault) {
    match fault {
        Fault::Crash | Fault::NewClaim | Fault::GrownClaim | Fault::Migration => app.set_script("exit 1"),
        Fault::LivenessLoop => {
            app.set_script(&format!("(sleep 8; rm /tmp/index.html) & {SERVE} -f"));
            let mut probe = remove(app.container(), "readinessProbe");
            probe["failureThreshold"] = 2.into();
            app.container()["livenessProbe"] = probe;
        }
        Fault::Selector => app.service["spec"]["selector"]["app"] = "misspelt".into(),
        Fault::TargetPort => app.service["spec"]["ports"][0]["targetPort"] = "htpp".into(),
        Fault::PortNumber => app.service["spec"]["ports"][0]["targetPort"] = 8081.into(),
        Fault::NoNodes => app.pod()["nodeSelector"] = json!({"kubernetes.io/os": "Linux"}),
    }
}

fn remove(parent: &mut Json, field: &str) -> Json {
    parent.as_object_mut().and_then(|fields| fields.remove(field)).unwrap_or_default()
}

fn make_daemon_set(app: &mut App) {
    app.workload["kind"] = "DaemonSet".into();
    remove(&mut app.workload["spec"], "replicas");
    remove(app.pod(), "affinity");
}

fn mount(app: &mut App, mut volume: Json) {
    volume["name"] = "data".into();
    app.pod()["volumes"] = json!([volume]);
    app.container()["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
}

fn claim(app: &mut App, size: &str) -> Json {
    mount(app, json!({"persistentVolumeClaim": {"claimName": "data"}}));
    let mut claim = object("v1", "PersistentVolumeClaim", "data");
    claim["spec"] = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}});
    claim
}

/// A hook that refuses a schema newer than its own.
fn migration(mut app: App, name: &str, schema: u8) -> Json {
    mount(&mut app, json!({"hostPath": {"path": format!("/var/lib/{name}"), "type": "DirectoryOrCreate"}}));
    app.set_script(&format!("test ! -e /data/{} && touch /data/{schema}", schema + 1));
    remove(app.container(), "readinessProbe");
    app.pod()["restartPolicy"] = "Never".into();
    app.pod()["nodeSelector"] = json!({HOSTNAME: STABLE_NODE});
    let mut job = object("batch/v1", "Job", "migrate");
    job["metadata"]["annotations"] = json!({"helm.sh/hook": "pre-install,pre-upgrade"});
    job["spec"] = json!({"backoffLimit": 0, "template": {"spec": app.pod()}});
    job
}

/// Without it, the spoke would revert the scaling.
fn autoscaler(app: &App, name: &str) -> Json {
    let mut autoscaler = object("autoscaling/v2", "HorizontalPodAutoscaler", name);
    let target = json!({"apiVersion": "apps/v1", "kind": app.workload["kind"], "name": name});
    autoscaler["spec"] = json!({"maxReplicas": 9, "scaleTargetRef": target});
    autoscaler
}
