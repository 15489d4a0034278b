//! Tests a chart that generates a password and certificates, using real Helm, hub and spoke processes.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::Site;
use tests_tools::{Options, fleet};

const TEMPLATE: &str = r#"
{{- $password := randAlphaNum 20 }}
{{- $ca := genCA "ca" 365 }}
{{- $server := genSignedCert "server" nil (list "server") 365 $ca }}
apiVersion: v1
kind: Secret
metadata: {name: login}
data:
  password: {{ $password | b64enc }}
  ca.crt: {{ $ca.Cert | b64enc }}
  tls.key: {{ $server.Key | b64enc }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: client
  annotations: {checksum/login: {{ sha256sum $password | quote }}}
data:
  url: postgres://app:{{ $password }}@{{ .Values.host }}/db
  ca: {{ $ca.Cert | quote }}
"#;

fn secret_value(site: &Site, key: &str) -> Result<String> {
    site.kubectl(&[
        "get",
        "secret",
        "login",
        "-n",
        "db",
        "-o",
        &format!("go-template={{{{index .data {key:?} | base64decode}}}}"),
    ])
}

fn variant(site: &Site, cluster: &str) -> Result<Json> {
    Ok(fleet::bundle(&site.fleet.status()?, cluster, "main/db").context("the bundle is not assigned")?["variant"]
        .clone())
}

#[test]
#[ignore = "needs an API server and Helm"]
fn generated_values_differ_between_clusters_and_survive_commits_and_restarts() -> Result<()> {
    let mut site = Site::joined(Options::bare("first"))?;
    site.fleet.kill_hub();
    site.fleet.use_renderers()?;
    site.fleet.start_hub()?;
    site.bundle("db", "  namespace: db\n")?;
    site.write("db/Chart.yaml", "apiVersion: v2\nname: db\nversion: 1.0.0\n")?;
    site.write("db/templates/all.yaml", TEMPLATE)?;
    site.write("db/values.yaml", "host: one\n")?;
    site.settle("install")?;
    let (secret, password) = (site.object("secret", "login", "db")?["data"].clone(), secret_value(&site, "password")?);
    ensure!(password.len() == 20 && password.bytes().all(|byte| byte.is_ascii_alphanumeric()));
    let (client, installed) = (site.object("configmap", "client", "db")?, variant(&site, "first")?);
    ensure!(client["data"]["ca"] == secret_value(&site, "ca.crt")?);

    site.write("second.drover.yaml", "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: second}\n")?;
    site.write("db/values.yaml", "host: one\nunused: true\n")?;
    site.settle("a second cluster")?;
    ensure!(variant(&site, "first")? == installed, "an unrelated change altered the generated values");
    site.fleet.join_all(&["second"])?;
    let second =
        fleet::wait_for_value("the second cluster's assignment", || variant(&site, "second"), Json::is_string)?;
    ensure!(second != installed, "both clusters have the same generated values");

    site.fleet.kill_hub();
    site.write("db/values.yaml", "host: two\n")?;
    site.fleet.start_hub()?;
    site.settle("another host")?;
    let updated = site.object("configmap", "client", "db")?;
    ensure!(site.object("secret", "login", "db")?["data"] == secret, "the Secret changed");
    ensure!(updated["data"]["url"] == format!("postgres://app:{password}@two/db"));
    ensure!(updated["data"]["ca"] == client["data"]["ca"]);
    ensure!(!site.fleet.hub_log().contains(&password) && !site.fleet.spoke_log("first").contains(&password));
    Ok(())
}
