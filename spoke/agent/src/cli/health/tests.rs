//! Tests of health assessment from files, and of the JSON output schema.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::Path;

use spoke_core::object::health::Checks;

use super::checks;
use super::verdict::{Verdict, table, verdicts};

const LIVE: &str = "
apiVersion: v1
kind: List
items:
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, namespace: shop, generation: 1}
  spec: {replicas: 2}
  status: {observedGeneration: 1, replicas: 2, updatedReplicas: 2, availableReplicas: 1, readyReplicas: 1}
- apiVersion: v1
  kind: ConfigMapList
  items:
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: web, namespace: shop}}
---
# nothing
---
{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}}
---
{apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {name: tls}}
";

const CHECKS: &str = "
apiVersion: drover.dev/v1alpha1
kind: HealthCheck
metadata: {name: all}
spec: {apiVersion: example.com/v1, kind: Widget, healthy: 'true'}
---
apiVersion: drover.dev/v1alpha1
kind: HealthCheck
metadata: {name: edge}
spec:
  apiVersion: example.com/v1
  kind: Widget
  selector: {matchLabels: {tier: edge}, matchExpressions: [{key: old, operator: DoesNotExist}]}
  healthy: object.spec.size > 1
";

#[test]
fn assesses_each_object_in_order() {
    let found = verdicts(LIVE, &Checks::default()).unwrap();
    assert_eq!(
        table(&found),
        "OBJECT                           HEALTH       REASON\n\
         Deployment.apps shop/web         Progressing  1 of 2 replicas available\n\
         ConfigMap shop/web               Healthy\n\
         Widget.example.com w             Healthy      has no status; if its kind has one, a spoke waits 60 s for it\n\
         Certificate.cert-manager.io tls  Progressing  has no status yet; a spoke waits 60 s for it\n"
    );
    assert_eq!(
        serde_json::to_value(&found[0]).unwrap(),
        serde_json::json!({
            "object": "Deployment.apps shop/web", "health": "Progressing", "reason": "1 of 2 replicas available",
        })
    );
}

#[test]
fn last_matching_check_takes_precedence() {
    let checks = checks::parse(CHECKS).unwrap();
    let widget = |labels: &str| {
        let live = format!(
            "{{apiVersion: example.com/v1, kind: Widget, metadata: {{name: w, labels: {labels}}}, spec: {{size: 1}}}}"
        );
        let [verdict] = verdicts(&live, &checks).unwrap().try_into().unwrap();
        (verdict.health, verdict.reason)
    };
    assert_eq!(widget("{}"), ("Healthy".into(), String::new()));
    assert_eq!(widget("{tier: edge, old: 'yes'}"), ("Healthy".into(), String::new()));
    let unmet = "HealthCheck edge: waiting until `object.spec.size > 1`";
    assert_eq!(widget("{tier: edge}"), ("Progressing".into(), unmet.into()));
}

#[test]
fn rejects_invalid_objects_and_checks() {
    let error = |text: &str| verdicts(text, &Checks::default()).unwrap_err().to_string();
    assert_eq!(error("a: ["), "line 1: invalid YAML: unclosed bracket '['");
    assert_eq!(error("a: 1\na: 2"), "line 2: duplicate key \"a\", first defined in line 1");
    assert_eq!(error("kind: Pod"), "object 1 has no apiVersion; expected the output of `kubectl get -o yaml`");
    assert_eq!(error("- 1"), "object 1 is not a map; expected the output of `kubectl get -o yaml`");
    let error = |text: &str| checks::parse(text).unwrap_err().to_string();
    assert_eq!(
        error(&CHECKS.replace("kind: HealthCheck", "kind: Bundle")),
        "document 1 is not a valid HealthCheck: unknown variant `Bundle`, expected `HealthCheck`"
    );
    assert!(error(&CHECKS.replace("'true'", "'tru('")).starts_with("HealthCheck all: healthy "), "names the field");
    assert!(
        error(&CHECKS.replace("selector", "selectors")).contains("unknown field `selectors`"),
        "rejects unknown fields"
    );
}

#[test]
fn published_schema_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/schemas/cli/spoke-health.json");
    let found = serde_json::to_string_pretty(&schemars::schema_for!(Vec<Verdict>)).unwrap() + "\n";
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, &found).unwrap();
    }
    let expected = fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(found, expected, "{} differs; run with UPDATE=1 to regenerate it", path.display());
}
