//! Tests the path of an image from a real registry, through a commit in Gitea and a canary on a real API server, to the
//! fleet.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{self, Fleet, wait_for_value};
use tests_tools::gitea::Gitea;
use tests_tools::registry::{Registry, write_credentials};
use tests_tools::{Cluster, Options};

const SECRET: &str = "what-the-registry-knows";
const STORES: [&str; 2] = ["store-1", "store-2"];
const DECLARATIONS: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: canary, labels: {wave: canary}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: store-1}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: store-2}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: waves}
spec: {waves: [{name: canary, selector: {matchLabels: {wave: canary}}}, {name: stores}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: default, rollout: waves, targets: [{selector: {}}]}
";
const DEPLOYMENT: &str = r#"apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - name: web
          image: "IMAGE"  # {"$imagepolicy": "flux-system:web"}
"#;

struct Setup {
    fleet: Fleet,
    canary: Cluster,
    gitea: Gitea,
    registry: Registry,
}

impl Setup {
    /// Neither Git nor the registry is polled on a timer.
    fn start() -> Result<Self> {
        let (gitea, mut fleet) = (Gitea::start()?, Fleet::new()?);
        gitea.create("fleet")?;
        let credentials = fleet.dir().join("credentials");
        let files = [("token", gitea.token()), ("ca.pem", gitea.ca()), ("webhook", SECRET)];
        write_credentials(&credentials.join("git"), &files)?;
        fleet.follow(&gitea.https("fleet"));
        let dir = format!("--credentials-dir={}", credentials.display());
        fleet.hub_args(&[&dir, "--credentials=git", "--poll=1d", "--hooks=127.0.0.1:0"]);
        fleet.repo.write("drover.yaml", DECLARATIONS)?;
        fleet.repo.commit("no images yet")?;
        gitea.git(fleet.repo.dir(), &["push", "-q", &gitea.https("fleet"), "main"])?;
        fleet.start_hub()?;
        let registry = Registry::start(Some((&format!("{}/hooks/registry", fleet.hooks()?), SECRET)))?;
        registry.write_credentials(&credentials.join("registry"))?;
        gitea.add_webhook("fleet", &format!("{}/hooks/gitea", fleet.hooks()?), SECRET)?;
        let canary = Cluster::start(Options::bare("canary"))?;
        fleet.join("canary", fleet::Backend::Kube(canary.kubeconfig()))?;
        fleet.join_all(&STORES)?;
        fleet.wait("the canary to connect", |status| tests_cluster::site::connected(status, "canary"))?;
        Ok(Self { fleet, canary, gitea, registry })
    }

    /// Pushes an image, and returns its name with tag and digest.
    fn push_image(&self, tag: &str, content: &str) -> Result<String> {
        let digest = self.registry.push(&format!("acme/web:{tag}"), content)?;
        Ok(format!("{}/acme/web:{tag}@{digest}", self.registry.host()))
    }

    fn git(&self, args: &[&str]) -> Result<String> {
        self.gitea.git(self.fleet.repo.dir(), args)
    }

    /// Stands in for the canary's controllers and kubelet: waits for the image, pulls it, and reports how it runs.
    fn run_on_canary(&self, image: &str) -> Result<()> {
        let read = || {
            let body = self.canary.get_raw("/apis/apps/v1/namespaces/default/deployments/web")?;
            Ok(body.map(|body| serde_json::from_str::<Json>(&body)).transpose()?.unwrap_or_default())
        };
        let has_image = |one: &Json| one["spec"]["template"]["spec"]["containers"][0]["image"] == image;
        let deployment = wait_for_value("the image on the canary", read, has_image).context(self.fleet.hub_log())?;
        let (ready, progressing, reason) = match self.registry.pull(image)?.contains("crash") {
            true => (0, "False", "ProgressDeadlineExceeded"),
            false => (1, "True", "NewReplicaSetAvailable"),
        };
        let patch = json!({"status": {
            "observedGeneration": deployment["metadata"]["generation"],
            "replicas": 1, "updatedReplicas": 1, "readyReplicas": ready, "availableReplicas": ready,
            "conditions": [{"type": "Progressing", "status": progressing, "reason": reason}, {"type": "Available", "status": progressing}],
        }});
        let args = ["patch", "deployment", "web", "--subresource=status", "--type=merge", "-p", &patch.to_string()];
        self.canary.kubectl_text(args, "").map(drop)
    }

    /// Checks that Gitea has exactly one commit after `parent`, which only sets the image. Returns that commit.
    fn only_commit_after(&self, parent: &str, image: &str) -> Result<String> {
        self.git(&["pull", "-q", "--ff-only", &self.gitea.https("fleet"), "main"])?;
        ensure!(self.git(&["rev-parse", "HEAD^"])? == parent, "{}", self.git(&["log"])?);
        ensure!(self.git(&["diff", "--name-only", parent])? == "web/web.yaml");
        let file = std::fs::read_to_string(self.fleet.repo.dir().join("web/web.yaml"))?;
        ensure!(file == DEPLOYMENT.replace("IMAGE", image), "{file}");
        self.git(&["rev-parse", "HEAD"])
    }

    fn wait_everywhere(&self, commit: &str) -> Result<()> {
        let is_everywhere =
            |status: &Json| STORES.iter().chain(&["canary"]).all(|cluster| runs(status, cluster, commit, "Healthy"));
        self.fleet.wait("the commit on all clusters", is_everywhere).map(drop)
    }

    fn wait_json(&self, command: &str, condition: impl Fn(&Json) -> bool) -> Result<Json> {
        let args: Vec<&str> = command.split(' ').chain(["-o", "json"]).collect();
        let read = || Ok(serde_json::from_str(&self.fleet.drover(&args).unwrap_or_default()).unwrap_or_default());
        wait_for_value(command, read, condition).with_context(|| self.fleet.hub_log())
    }
}

fn runs(status: &Json, cluster: &str, commit: &str, health: &str) -> bool {
    fleet::bundle(status, cluster, "main/web")
        .is_some_and(|one| one["commit"] == commit && one["sync"] == "Applied" && one["health"] == health)
}

#[test]
#[ignore = "needs an API server, Gitea and a registry"]
fn pushed_image_reaches_the_fleet_and_bad_image_stops_at_the_canary() -> Result<()> {
    let setup = Setup::start()?;
    let (fleet, first) = (&setup.fleet, setup.push_image("1.0.0", "serve one")?);
    let policy = format!(
        "apiVersion: drover.dev/v1alpha1\nkind: ImagePolicy\nmetadata: {{name: web}}\n\
         spec: {{repository: '{}/acme/web', semver: 1.x, credentials: registry, interval: 24h}}\n",
        setup.registry.host()
    );
    fleet.repo.write("images.drover.yaml", &policy)?;
    fleet.repo.write("web/web.yaml", &DEPLOYMENT.replace("IMAGE", &first))?;
    let declared = fleet.repo.commit("web")?;
    setup.git(&["push", "-q", &setup.gitea.https("fleet"), "main"])?;
    setup.run_on_canary(&first)?;
    setup.wait_everywhere(&declared)?;
    setup.wait_json("get images", |all| all["images"][0]["state"] == "upToDate")?;
    // The hub must fetch its own commit without being told.
    setup.gitea.api("DELETE", "repos/drover/fleet/hooks/1", &Json::Null)?;

    setup.push_image("2.0.0", "outside the range")?;
    let good = setup.push_image("1.1.0", "serve two")?;
    setup.run_on_canary(&good)?;
    let deployed = setup.only_commit_after(&declared, &good)?;
    setup.wait_everywhere(&deployed)?;

    // A Degraded cluster fails at its deadline, which a good image could not meet on a busy machine.
    setup.gitea.add_webhook("fleet", &format!("{}/hooks/gitea", fleet.hooks()?), SECRET)?;
    fleet.repo.write("drover.yaml", &DECLARATIONS.replace("spec: {waves:", "spec: {deadline: 1s, waves:"))?;
    let hurried = fleet.repo.commit("a short deadline")?;
    setup.git(&["push", "-q", &setup.gitea.https("fleet"), "main"])?;
    setup.wait_everywhere(&hurried)?;
    let bad = setup.push_image("1.2.0", "crash")?;
    setup.run_on_canary(&bad)?;
    setup.wait_json("rollout describe web", |rollout| rollout["state"] == "failed")?;
    let stopped = setup.only_commit_after(&hurried, &bad)?;
    fleet.wait("only the canary to have the bad image", |status| {
        runs(status, "canary", &stopped, "Degraded")
            && STORES.iter().all(|store| [&deployed, &hurried].iter().any(|good| runs(status, store, good, "Healthy")))
    })?;

    setup.git(&["revert", "--no-edit", "HEAD"])?;
    setup.git(&["push", "-q", &setup.gitea.https("fleet"), "main"])?;
    let shown = setup.wait_json("get images", |all| all["images"][0]["state"] == "reverted")?;
    let shown = &shown["images"][0];
    ensure!(shown["current_tags"] == json!(["1.1.0"]) && shown["newest_tag"] == "1.2.0", "{shown:#}");
    let remote = setup.git(&["ls-remote", &setup.gitea.https("fleet"), "main"])?;
    ensure!(remote.starts_with(&setup.git(&["rev-parse", "HEAD"])?), "the reverted image was committed again");

    let reviewed = policy.replace("24h}", "24h, git: {branch: images, pullRequest: true, forge: gitea}}");
    fleet.repo.write("images.drover.yaml", &reviewed)?;
    let head = fleet.repo.commit("review new images")?;
    setup.git(&["push", "-q", &setup.gitea.https("fleet"), "main"])?;
    // The stale policy would push the next image directly.
    fleet.wait("the new policy", |status| status["sources"][0]["commit"] == *head)?;
    setup.push_image("1.2.1", "serve three")?;
    let shown = setup.wait_json("get images", |all| all["images"][0]["state"] == "pullRequestOpen")?;
    ensure!(shown["images"][0]["pull_request"] == setup.gitea.https("fleet").replace(".git", "/pulls/1"), "{shown:#}");
    Ok(())
}
