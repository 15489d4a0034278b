//! Tests the admin and restricted RBAC manifests in deploy/spoke against a real API server.

use anyhow::{Result, ensure};
use tests_cluster::site::{Site, config_map, kubeconfig_of};
use tests_tools::Options;
use tests_tools::fleet::{self, Repo};

const ADMIN: &str = include_str!("../../../../deploy/spoke/admin.yaml");
const RESTRICTED: &str = include_str!("../../../../deploy/spoke/restricted.yaml");
const SPOKE: &str = "system:serviceaccount:drover-system:drover-spoke";
const ACCOUNT: &str = "system:serviceaccount:team:deployer";

/// A service account that may only manage ConfigMaps and Deployments in its namespace.
const TEAM: &str = r#"
apiVersion: v1
kind: Namespace
metadata: {name: team}
---
apiVersion: v1
kind: Namespace
metadata: {name: other}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: deployer, namespace: team}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: mighty, namespace: team}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: deployer, namespace: team}
rules:
- {apiGroups: [""], resources: [configmaps], verbs: [get, list, create, patch, delete]}
- {apiGroups: [apps], resources: [deployments], verbs: [get, list, create, patch, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: deployer, namespace: team}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: deployer}
subjects: [{kind: ServiceAccount, name: deployer, namespace: team}, {kind: ServiceAccount, name: mighty, namespace: team}]
"#;

const DEPLOYMENT: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "registry.example/web:1"}]}
"#;

const SERVICE: &str = "apiVersion: v1\nkind: Service\nmetadata: {name: web}\nspec: {ports: [{port: 80}]}\n";

const ROLE: &str = "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: mighty}\nrules: []\n";

/// Starts a site whose spoke has the permissions of a manifest from deploy/spoke.
fn start_with_rbac(name: &str, manifests: &str) -> Result<Site> {
    let mut site = Site::start(Options::full(name))?;
    // The accounts that the spoke may impersonate. `mighty` exists but is not listed.
    let manifests =
        manifests.replace("resourceNames: [EDIT]", "resourceNames: [deployer, nobody]").replace("EDIT", name);
    site.cluster.kubectl_text(["apply", "--validate=strict", "-f", "-"], &manifests)?;
    site.cluster.kubectl_text(["apply", "-f", "-"], TEAM)?;
    let kubeconfig = site.fleet.dir().join("kubeconfig.json");
    kubeconfig_of(&site.cluster, "drover-spoke", &kubeconfig)?;
    site.join(kubeconfig)?;
    Ok(site)
}

fn bundle(site: &Site, name: &str, namespace: &str, account: Option<&str>) -> Result<()> {
    let account = account.map(|account| format!("  serviceAccount: {account}\n")).unwrap_or_default();
    site.bundle(name, &format!("  namespace: {namespace}\n{account}"))
}

/// The steps share one cluster and depend on each other.
#[test]
#[ignore = "needs an API server"]
fn restricted_spoke_has_only_the_bundle_account_permissions() -> Result<()> {
    let site = start_with_rbac("restricted", RESTRICTED)?;
    applies_permitted_objects(&site)?;
    spoke_writes_only_to_expected_namespaces(&site)?;
    corrects_drift(&site)?;
    forbidden_objects_fail(&site)?;
    other_namespace_is_forbidden(&site)?;
    a_bundle_without_an_account_is_refused(&site)?;
    missing_account_is_forbidden(&site)?;
    unlisted_account_cannot_be_impersonated(&site)?;
    secrets_are_not_readable(&site)
}

fn applies_permitted_objects(site: &Site) -> Result<()> {
    bundle(site, "web", "team", Some("deployer"))?;
    site.write("web/web.yaml", DEPLOYMENT)?;
    site.write("web/config.yaml", &config_map("web", "1"))?;
    site.settle("add permitted objects")?;
    site.object("deployment", "web", "team").map(drop)
}

fn spoke_writes_only_to_expected_namespaces(site: &Site) -> Result<()> {
    let audit = site.cluster.audit()?;
    let writes = ["create", "update", "patch", "delete"];
    let ours = |entry: &&tests_tools::audit::Entry| {
        entry.user_agent.starts_with("drover-spoke/") && writes.contains(&entry.verb.as_str())
    };
    let writes: Vec<_> = audit.iter().filter(ours).collect();
    ensure!(writes.iter().any(|item| item.resource == "deployments"));
    for item in writes {
        let is_own = item.namespace == "drover-system" || item.resource == "events";
        ensure!(is_own || item.uri.contains("/team/"), "{item:?}");
    }
    Ok(())
}

fn corrects_drift(site: &Site) -> Result<()> {
    site.kubectl(&["patch", "configmap", "web", "-n", "team", "-p", r#"{"data":{"key":"theirs"}}"#])?;
    site.wait_object("drift is corrected", ("configmap", "web", "team"), |found| {
        found.is_some_and(|item| item["data"]["key"] == "1")
    })
}

/// The message names verb, resource and account.
fn forbidden_objects_fail(site: &Site) -> Result<()> {
    bundle(site, "more", "team", Some("deployer"))?;
    site.write("more/service.yaml", SERVICE)?;
    site.write("more/role.yaml", ROLE)?;
    site.fleet.repo.commit("add forbidden objects")?;
    site.wait_explained("main/more", &["services", "clusterroles.rbac.authorization.k8s.io", ACCOUNT])?;
    site.wait_sync("main/more", "Failed")?;
    ensure!(site.get("service", "web", "team")?.is_none() && site.get("clusterrole", "mighty", "team")?.is_none());
    Ok(())
}

fn other_namespace_is_forbidden(site: &Site) -> Result<()> {
    bundle(site, "elsewhere", "other", Some("team/deployer"))?;
    site.write("elsewhere/config.yaml", &config_map("web", "1"))?;
    site.fleet.repo.commit("another namespace")?;
    site.wait_explained("main/elsewhere", &["configmaps other/web", ACCOUNT, "namespace \"other\""])?;
    ensure!(site.get("configmap", "web", "other")?.is_none());
    Ok(())
}

fn a_bundle_without_an_account_is_refused(site: &Site) -> Result<()> {
    bundle(site, "bare", "team", None)?;
    site.write("bare/config.yaml", &config_map("bare", "1"))?;
    site.fleet.repo.commit("without an account")?;
    site.wait_explained("main/bare", &["configmaps team/bare", SPOKE])?;
    site.wait_sync("main/bare", "Failed")?;
    ensure!(site.get("configmap", "bare", "team")?.is_none());
    Ok(())
}

/// An account that does not exist has no permissions.
fn missing_account_is_forbidden(site: &Site) -> Result<()> {
    bundle(site, "nobody", "team", Some("nobody"))?;
    site.write("nobody/config.yaml", &config_map("nobody", "1"))?;
    site.fleet.repo.commit("use an account that does not exist")?;
    site.wait_explained("main/nobody", &["configmaps team/nobody", "system:serviceaccount:team:nobody"])?;
    ensure!(site.get("configmap", "nobody", "team")?.is_none());
    Ok(())
}

/// The account itself has the required permissions.
fn unlisted_account_cannot_be_impersonated(site: &Site) -> Result<()> {
    bundle(site, "mighty", "team", Some("mighty"))?;
    site.write("mighty/config.yaml", &config_map("mighty", "1"))?;
    site.fleet.repo.commit("use an account that the spoke may not impersonate")?;
    site.wait_explained("main/mighty", &["cannot impersonate", "\"mighty\"", SPOKE])?;
    ensure!(site.get("configmap", "mighty", "team")?.is_none());
    Ok(())
}

fn secrets_are_not_readable(site: &Site) -> Result<()> {
    let can_i = |verb: &str, resource: &str, namespace: &str| -> Result<bool> {
        let args = ["auth", "can-i", verb, resource, "-n", namespace, "--as", SPOKE];
        Ok(site.cluster.kubectl(args)?.status.success())
    };
    ensure!(can_i("list", "secrets", "drover-system")?, "the spoke must be able to list its ledger");
    for verb in ["get", "list", "watch", "create", "patch", "delete"] {
        ensure!(!can_i(verb, "secrets", "team")?, "{verb}");
    }
    for verb in ["create", "patch", "delete"] {
        for resource in ["configmaps", "deployments.apps", "clusterroles.rbac.authorization.k8s.io", "namespaces"] {
            ensure!(!can_i(verb, resource, "team")?, "{verb} {resource}");
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs an API server"]
fn the_admin_spoke_applies_everything() -> Result<()> {
    let site = start_with_rbac("admin", ADMIN)?;
    bundle(&site, "web", "elsewhere", None)?;
    site.write("web/web.yaml", DEPLOYMENT)?;
    site.write("web/service.yaml", SERVICE)?;
    site.write("web/role.yaml", ROLE)?;
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: web}\nstringData: {key: value}\n";
    site.write("web/secret.yaml", secret)?;
    // The admin spoke also impersonates when a bundle names an account.
    bundle(&site, "team", "team", Some("deployer"))?;
    site.write("team/config.yaml", &config_map("web", "1"))?;
    site.settle("add all kinds in a new namespace")?;
    site.object("service", "web", "elsewhere")?;
    site.object("clusterrole", "mighty", "elsewhere")?;
    source_cannot_omit_its_account(&site)
}

/// The permission is added to a running source, which does not commit in between.
fn source_cannot_omit_its_account(site: &Site) -> Result<()> {
    let team = Repo::new(site.fleet.dir().join("team"))?;
    let declaration = "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: app}\n\
                       spec: {namespace: team, targets: [{selector: {}}]}\n";
    team.write("drover.yaml", declaration)?;
    team.write("config.yaml", &config_map("app", "1"))?;
    team.commit("an application")?;
    let declare = |may: &str| {
        let head = "apiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {name: team}";
        let url = team.dir().display();
        site.write("sources/drover.yaml", &format!("{head}\nspec: {{url: {url}, poll: 1s, may: {may}}}\n"))?;
        site.fleet.repo.commit("declare the team's source")
    };
    declare("{namespaces: [team]}")?;
    let before = site.wait_sync("team/app", "Applied")?;
    declare("{namespaces: [team], serviceAccount: deployer}")?;
    site.fleet.wait("the account is assigned", |status| {
        let app = fleet::bundle(status, site.name(), "team/app");
        app.is_some_and(|app| app["variant"] != before["variant"] && app["sync"] == "Applied")
    })?;
    team.write(
        "quota.yaml",
        "apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: more}\nspec: {hard: {pods: 99}}\n",
    )?;
    team.commit("raise the quota")?;
    site.wait_explained("team/app", &["resourcequotas", ACCOUNT])?;
    ensure!(site.get("resourcequota", "more", "team")?.is_none());
    site.wait_sync("main/web", "Applied").map(drop)
}
