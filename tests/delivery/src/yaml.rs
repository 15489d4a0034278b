//! Writes the declarations and manifests of the scenarios.

fn declaration(kind: &str, metadata: &str, spec: &str) -> String {
    format!("---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{{metadata}}}\nspec: {{{spec}}}\n")
}

/// `labels` and `spec` are the entries of YAML flow maps, as in all functions here.
#[must_use]
pub fn cluster(name: &str, labels: &str, spec: &str) -> String {
    declaration("Cluster", &format!("name: {name}, labels: {{{labels}}}"), spec)
}

#[must_use]
pub fn policy(name: &str, spec: &str) -> String {
    declaration("RolloutPolicy", &format!("name: {name}"), spec)
}

#[must_use]
pub fn variable_set(name: &str, spec: &str) -> String {
    declaration("VariableSet", &format!("name: {name}"), spec)
}

#[must_use]
pub fn source(name: &str, may: &str) -> String {
    let spec = format!("url: 'https://git.example.com/{name}.git', may: {{{may}}}");
    declaration("Source", &format!("name: {name}"), &spec)
}

/// A bundle in the namespace `shop`. It targets all clusters unless `spec` has targets.
#[must_use]
pub fn bundle(name: &str, spec: &str) -> String {
    let targets = if spec.contains("targets:") { "" } else { "targets: [{selector: {}}], " };
    declaration("Bundle", &format!("name: {name}"), &format!("namespace: shop, {targets}{spec}"))
}

#[must_use]
pub fn deployment(name: &str, tag: &str) -> String {
    format!(
        "apiVersion: apps/v1
kind: Deployment
metadata: {{name: {name}}}
spec:
  selector: {{matchLabels: {{app: {name}}}}}
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec:
      containers:
      - name: app
        image: registry.example.com/{name}:{tag}
"
    )
}

/// A Job that runs as these Helm hooks.
#[must_use]
pub fn hook(name: &str, events: &str, tag: &str) -> String {
    format!(
        "apiVersion: batch/v1
kind: Job
metadata: {{name: {name}, annotations: {{helm.sh/hook: '{events}'}}}}
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: app
        image: registry.example.com/{name}:{tag}
"
    )
}

#[must_use]
pub fn config_map(name: &str, value: &str) -> String {
    annotated_config_map(name, value, "")
}

#[must_use]
pub fn annotated_config_map(name: &str, value: &str, annotations: &str) -> String {
    let metadata = format!("{{name: {name}, annotations: {{{annotations}}}}}");
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {metadata}\ndata: {{value: '{value}'}}\n")
}

#[must_use]
pub fn volume_claim(name: &str) -> String {
    let spec = "{accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}";
    format!("apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {{name: {name}}}\nspec: {spec}\n")
}
