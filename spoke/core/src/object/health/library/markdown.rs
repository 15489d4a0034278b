//! Generates the Markdown tables of the health reference from the rules.

use super::rule::{FailureCondition, Phase, RequiredCondition, Rule, StatusSignal, WhenFalse};
use super::table::{LIBRARY, Row};
use super::{KindHealth, table};

/// Rows for built-in kinds: the kinds, and when they are Healthy, Degraded and paused.
const BUILT_IN: &[[&str; 4]] = &[
    [
        "Deployment.apps",
        "all replicas are updated, available and ready, and no old replicas remain",
        "condition Progressing has reason ProgressDeadlineExceeded",
        "`spec.paused`, zero replicas",
    ],
    [
        "StatefulSet.apps",
        "all replicas are ready, and those from `partition` on are updated; OnDelete does not require updates",
        "",
        "zero replicas",
    ],
    [
        "DaemonSet.apps",
        "its pods are updated and ready on every eligible node; OnDelete does not require updates",
        "",
        "",
    ],
    ["ReplicaSet.apps, ReplicationController", "all replicas are available and ready", "", "zero replicas"],
    [
        "Pod",
        "phase Succeeded, or condition Ready is True",
        "phase Failed, or a container is waiting with CrashLoopBackOff, ImagePullBackOff, ErrImagePull, InvalidImageName, CreateContainerConfigError or CreateContainerError",
        "",
    ],
    ["Pod (hook)", "phase Succeeded", "phase Failed", ""],
    ["Job.batch", "condition Complete is True", "condition Failed is True", "`spec.suspend`"],
    ["PersistentVolumeClaim", "phase Bound, or its storage class waits for the first consumer", "phase Lost", ""],
    ["PersistentVolume", "any other phase", "phase Failed", ""],
    ["Service", "immediately; type LoadBalancer needs an address in its status or in `externalIPs`", "", ""],
    [
        "CustomResourceDefinition.apiextensions.k8s.io",
        "condition Established is True",
        "condition NamesAccepted is False, or Established is False with a reason other than Installing",
        "",
    ],
    ["APIService.apiregistration.k8s.io", "condition Available is True", "", ""],
    ["PodDisruptionBudget.policy", "its status is set", "condition DisruptionAllowed has reason SyncFailed", ""],
    [
        "HorizontalPodAutoscaler.autoscaling",
        "otherwise",
        "condition AbleToScale is False (`autoscaling/v1` has it in an annotation)",
        "",
    ],
    [
        "ConfigMap, Secret, ServiceAccount, Namespace, Ingress, NetworkPolicy, CronJob, and built-in roles, classes and webhooks",
        "immediately",
        "",
        "",
    ],
];

/// Describes a kind's custom function: when it is Healthy, Degraded and paused.
fn describe_custom(kind: &str) -> [&'static str; 3] {
    match kind {
        "Certificate" => [
            "condition Ready is True, also during a renewal",
            "Ready is False, and the certificate has expired or Issuing is False",
            "",
        ],
        "Rollout" => [
            "all replicas are updated and available, a canary without `trafficRouting` has no old replicas, and the newest revision \
                 is stable",
            "it is aborted, condition InvalidSpec is True, condition Progressing has reason RolloutAborted or ProgressDeadlineExceeded, or phase is Degraded",
            "it is paused, and the newest revision is stable",
        ],
        "Canary" => [
            "`phase` is Initialized or Succeeded, or its workload is [back at the promoted revision](canaries.md#flagger)",
            "`phase` is Failed otherwise",
            "",
        ],
        "MachinePool" => [
            "`upToDateReplicas`, if present, covers all machines, and `versions` has none older than the template's",
            "",
            "",
        ],
        "DeploymentConfig" => [
            "all replicas are updated and available, and condition Progressing has reason NewReplicationControllerAvailable",
            "condition Progressing is False",
            "",
        ],
        "Application" => [
            "`health` is Healthy",
            "`health` is Degraded, or not Healthy with a condition whose name ends in Error",
            "`health` is Suspended",
        ],
        "Plan" => [
            "`latestVersion` is `spec.version`, Complete is True if present, no node is applying it, and for k3s or RKE2 the API server has that version",
            "Complete has a reason such as JobFailed",
            "",
        ],
        "ClusterVersion" => [
            "the newest entry of `history` is the desired update and Completed; Progressing is not True, nor Available False",
            "Failing or Invalid is True; ReleaseAccepted is False",
            "",
        ],
        "MachineConfigPool" => ["all machines have its configuration and are ready", "", ""],
        "KubeadmControlPlane" => [
            "all machines exist and are up to date and ready, none is pending deletion, and `version` has reached `spec.version`",
            "`failureMessage` or `failureReason` is set",
            "",
        ],
        "MachineDeployment" | "MachineSet" => [
            "all machines exist and are up to date and ready, and none is pending deletion",
            "`failureMessage` or `failureReason` is set",
            "",
        ],
        "MachineHealthCheck" => ["all its machines are healthy", "some are not", ""],
        "ClusterExternalSecret" => {
            ["condition Ready is True", "the last Ready, PartiallyReady or NotReady condition reports a failure", ""]
        }
        "Subscription" => [
            "`state` is AtLatestKnown and no install plan is pending",
            "`state` is UpgradeFailed; CatalogSourcesUnhealthy or InstallPlanMissing is True during an install or upgrade",
            "it is installed and an upgrade awaits manual approval",
        ],
        _ => describe_data_kind(kind).unwrap_or(["", "a validation message has level Error", ""]),
    }
}

/// The same for storage, databases and virtual machines.
fn describe_data_kind(kind: &str) -> Option<[&'static str; 3]> {
    Some(match kind {
        "CephCluster" => ["HEALTH_WARN is accepted", "`ceph.health` is HEALTH_ERR", ""],
        "Elasticsearch" => ["`phase` is Ready", "`phase` is Invalid, Stalled", ""],
        "VolumeSnapshot" => ["`readyToUse` is true", "it is not ready and has an `error`", ""],
        "VirtualMachine" => [
            "it is Running or Migrating, Ready is True, and RestartRequired is not",
            "`printableStatus` is CrashLoopBackOff, ErrImagePull, ImagePullBackOff, ErrorPvcNotFound or DataVolumeError",
            "it is Stopped with `runStrategy` Halted or Manual, or with `running: false`; it has run and Stopped with Once, for any reason, or with RerunOnFailure; it is Paused with that `startStrategy`",
        ],
        "RayCluster" => {
            ["as for [other kinds](#other-kinds), whatever its `observedGeneration`", "the same", "the same"]
        }
        "Pooler" => ["all instances exist", "", ""],
        "Database" => ["`applied` is true", "`applied` is false", ""],
        "StrimziPodSet" => ["all pods are current and ready", "", ""],
        _ => return None,
    })
}

pub(super) fn page() -> String {
    let mut page = String::from("### Kubernetes\n\n");
    page.push_str(HEAD);
    for row in BUILT_IN {
        line(&mut page, &row.map(ToOwned::to_owned));
    }
    for family in LIBRARY {
        page.push_str(&format!("\n### {}\n\n{HEAD}", family.name));
        merged(family.rows).iter().for_each(|row| line(&mut page, row));
    }
    page.push_str("\n### Routine states\n\n| kinds | Progressing, and still available, when |\n|---|---|\n");
    let mut routine: Vec<(String, String)> = Vec::new();
    for row in LIBRARY.iter().flat_map(|family| family.rows) {
        let KindHealth::Rule(rule) = row.health else { continue };
        let when = describe_signals(rule.routine).join(", or ");
        match routine.last_mut() {
            Some((earlier, same)) if *same == when => *earlier = format!("{earlier}, {}", kinds(row)),
            _ if when.is_empty() => {}
            _ => routine.push((kinds(row), when)),
        }
    }
    routine.iter().for_each(|(kinds, when)| page.push_str(&format!("| {kinds} | {when} |\n")));
    page
}

/// The cells of a table in which kinds with the same rule share a row.
fn merged(rows: &[Row]) -> Vec<[String; 4]> {
    let mut merged: Vec<[String; 4]> = Vec::new();
    for row in rows.iter().map(cells) {
        match merged.iter_mut().find(|earlier| earlier[1..] == row[1..]) {
            Some(earlier) => earlier[0] = format!("{}, {}", earlier[0], row[0]),
            None => merged.push(row),
        }
    }
    merged
}

const HEAD: &str = "| kinds | Healthy when | Degraded when | paused, so Healthy |\n|---|---|---|---|\n";

fn line(page: &mut String, cells: &[String; 4]) {
    page.push_str(&format!("| {} |\n", cells.join(" | ")).replace("|  |", "| |").replace("|  |", "| |"));
}

pub(super) fn kinds(row: &Row) -> String {
    if row.kinds == table::ANY {
        return format!("every kind of {}", row.group);
    }
    row.kinds.iter().map(|kind| format!("{kind}.{}", row.group)).collect::<Vec<_>>().join(", ")
}

fn cells(row: &Row) -> [String; 4] {
    let KindHealth::Rule(rule) = row.health else {
        return [kinds(row), "immediately (it has no status)".into(), String::new(), String::new()];
    };
    let custom =
        rule.custom.map(|_| describe_custom(row.kinds.first().copied().unwrap_or_default())).unwrap_or_default();
    [
        kinds(row),
        joined(healthy(rule), custom[0]),
        joined(degraded(rule), custom[1]),
        joined(describe_signals(rule.paused), custom[2]),
    ]
}

fn joined(mut parts: Vec<String>, custom: &str) -> String {
    parts.extend((!custom.is_empty()).then(|| custom.to_owned()));
    parts.join("; ")
}

fn healthy(rule: &Rule) -> Vec<String> {
    let mut clauses = Vec::new();
    if let Some(phase) = &rule.phase {
        clauses.push(describe_phase(phase, phase.healthy));
    }
    let (mandatory, optional): (Vec<&RequiredCondition>, Vec<&RequiredCondition>) =
        rule.required.iter().partition(|condition| condition.must_exist);
    clauses.extend(mandatory.iter().map(|condition| format!("condition {} is True", condition.name)));
    if !optional.is_empty() {
        let names: Vec<&str> = optional.iter().map(|condition| condition.name).collect();
        clauses.push(format!(
            "{}, if present, {} True",
            names.join(", "),
            if optional.len() == 1 { "is" } else { "are" }
        ));
    }
    let progressing: Vec<&str> = rule.progressing.iter().chain(rule.finishing).copied().collect();
    if !progressing.is_empty() {
        let none = if progressing.len() == 1 {
            format!("{} is not", progressing[0])
        } else {
            format!("none of {} is", progressing.join(", "))
        };
        clauses.push(format!("{none} True"));
    }
    if let Some(parts) = &rule.parts {
        let names: Vec<&str> = parts.required.iter().map(|condition| condition.name).collect();
        if parts.must_exist {
            clauses.push(format!("it has {}", with_article(parts.noun)));
        }
        clauses.push(format!("for each {}, {}, if present, are True", parts.noun, names.join(", ")));
    }
    if rule.status_is_optional {
        clauses.push(if clauses.is_empty() { "immediately".into() } else { "immediately if it has no status".into() });
    }
    clauses
}

/// Prefixes a noun with its indefinite article.
fn with_article(noun: &str) -> String {
    format!("{} {noun}", if noun.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" })
}

fn degraded(rule: &Rule) -> Vec<String> {
    let mut clauses: Vec<String> = rule.failures.iter().map(describe_failure).collect();
    clauses.extend(rule.phase.as_ref().map(|phase| describe_phase(phase, phase.degraded)));
    clauses.extend(rule.required.iter().filter_map(|condition| when_false(condition, "")));
    if let Some(parts) = &rule.parts {
        let prefix = format!("for {}, ", with_article(parts.noun));
        clauses.extend(parts.failures.iter().map(|failure| format!("{prefix}{}", describe_failure(failure))));
        clauses.extend(parts.required.iter().filter_map(|condition| when_false(condition, &prefix)));
    }
    clauses
}

fn describe_failure(bad: &FailureCondition) -> String {
    let unless =
        if bad.unless.is_empty() { String::new() } else { format!(" (except with reason {})", bad.unless.join(", ")) };
    format!("{} is True{unless}", bad.name)
}

fn when_false(condition: &RequiredCondition, prefix: &str) -> Option<String> {
    let reasons = condition.unless.join(", ");
    Some(match (condition.when_false, condition.unless.is_empty()) {
        (WhenFalse::Degraded, true) => format!("{prefix}{} is False", condition.name),
        (WhenFalse::Degraded, false) => format!("{prefix}{} is False (except with reason {reasons})", condition.name),
        (WhenFalse::Progressing, true) => return None,
        (WhenFalse::Progressing, false) => format!("{prefix}{} is False with reason {reasons}", condition.name),
        (WhenFalse::BySeverity, _) => format!("{prefix}{} is False with severity Error", condition.name),
    })
}

fn describe_phase(phase: &Phase, values: &[&str]) -> String {
    format!("`{}` is {}", phase.field_name(), values.join(", "))
}

fn describe_signals(signals: &[StatusSignal]) -> Vec<String> {
    let describe = |rest: &StatusSignal| {
        match rest {
        StatusSignal::Flag(pointer) => format!("`{}`", pointer.trim_start_matches('/').replace('/', ".")),
        StatusSignal::Is(pointer, value) => format!("`{}: {value}`", pointer.trim_start_matches('/').replace('/', ".")),
        StatusSignal::Annotation(name, "") => format!("annotation `{name}`"),
        StatusSignal::Annotation(name, value) => format!("annotation `{name}: {value}`"),
        StatusSignal::Condition(name) => format!("condition {name} is True"),
        StatusSignal::Reason(name, reason) => format!("condition {name} has reason {reason}"),
        StatusSignal::Fenced => {
            "`cnpg.io/fencedInstances` names every instance that is not ready, none has diverged, and `phase` is no failure".into()
        }
        StatusSignal::Positive(pointer) => {
            format!("`{}` is above 0", pointer.trim_start_matches('/').replace('/', "."))
        }
    }
    };
    signals.iter().map(describe).collect()
}
