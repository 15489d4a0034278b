//! One scenario's bundle: commits its releases, and checks what Drover reports and what the cluster runs.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::{fleet, process};

use crate::cluster::eventually;
use crate::manifests::{App, RELEASE_LABEL, declaration, documents};
use crate::site::{CANARY, LATER, Site};

/// How long `drover wait` may take to succeed or fail. It is far below the default deadline.
const WAIT_SECS: u64 = 240;
const EXIT_FAILED: i32 = 1;
const EXIT_TIMED_OUT: i32 = 9;

/// Words that must all appear in a text. `A|B` stands for either.
pub(crate) type Cause<'a> = &'a [&'a str];

/// The bundle, its policy, its namespace and its workload all have the scenario's name.
pub(crate) struct Bundle<'a> {
    pub(crate) site: &'a Site,
    pub(crate) name: &'a str,
}

/// The content of one commit.
pub(crate) struct Release {
    pub(crate) objects: Vec<Json>,
    /// The specs of the RolloutPolicy and the Bundle.
    pub(crate) policy: Json,
    pub(crate) spec: Json,
}

impl Release {
    /// A canary wave and a later one, with rollback and the default timers.
    pub(crate) fn of(app: &App) -> Self {
        let canary = json!({"name": "canary", "soak": "0s", "selector": {"matchLabels": {"wave": "canary"}}});
        let waves = json!([canary, {"name": "later"}]);
        let policy = json!({"waves": waves, "onFailure": "rollback"});
        Self { objects: app.objects(), policy, spec: json!({"targets": [{"selector": {}}]}) }
    }

    /// The path and text of each file of the bundle `name`.
    pub(crate) fn files(&self, name: &str) -> [(String, String); 2] {
        let mut spec = self.spec.clone();
        spec["namespace"] = name.into();
        spec["rollout"] = name.into();
        let declarations = [declaration("RolloutPolicy", name, &self.policy), declaration("Bundle", name, &spec)];
        [
            (format!("{name}/drover.yaml"), documents(&declarations)),
            (format!("{name}/objects.yaml"), documents(&self.objects)),
        ]
    }

    pub(crate) fn with_deadline(mut self, secs: u64) -> Self {
        self.policy["deadline"] = format!("{secs}s").into();
        self
    }

    pub(crate) fn with_crash_grace(mut self, secs: u64) -> Self {
        self.policy["crashGrace"] = format!("{secs}s").into();
        self
    }
}

pub(crate) fn ensure_names(text: &str, cause: Cause<'_>) -> Result<()> {
    let missing = cause.iter().find(|words| !words.split('|').any(|word| text.contains(word)));
    ensure!(missing.is_none(), "{:?} is missing from:\n{text}", missing.unwrap_or(&""));
    Ok(())
}

impl Bundle<'_> {
    pub(crate) fn app(&self, release: &str) -> App {
        App::new(&self.site.cluster, self.name, release)
    }

    /// Returns the commit's id.
    pub(crate) fn commit(&self, release: &Release) -> Result<String> {
        self.site.commit(&format!("Update {}", self.name), &release.files(self.name))
    }

    /// Commits, and waits until both clusters are Healthy.
    pub(crate) fn deploy(&self, release: &Release) -> Result<()> {
        self.wait_succeeded(&self.commit(release)?)
    }

    /// Runs `drover wait`, and returns its last error message, without the progress before it.
    fn wait(&self, commit: &str, secs: u64, expected: i32) -> Result<String> {
        let timeout = format!("--timeout={secs}s");
        let output = process::output(self.site.cli(&["wait", "--commit", commit, "--bundle", self.name, &timeout]))?;
        let (status, errors) = (output.status, String::from_utf8_lossy(&output.stderr));
        ensure!(status.code() == Some(expected), "drover wait: {status} instead of exit code {expected}\n{errors}");
        Ok(errors.rsplit_once("drover: ").unwrap_or_default().1.to_owned())
    }

    pub(crate) fn wait_succeeded(&self, commit: &str) -> Result<()> {
        self.wait(commit, WAIT_SECS, 0).map(drop)
    }

    pub(crate) fn wait_failed(&self, commit: &str, cause: Cause<'_>) -> Result<()> {
        ensure_names(&self.wait(commit, WAIT_SECS, EXIT_FAILED)?, cause).context("drover wait")
    }

    /// Checks that the commit neither succeeds nor fails for this long.
    pub(crate) fn ensure_pending(&self, commit: &str, secs: u64) -> Result<()> {
        self.wait(commit, secs, EXIT_TIMED_OUT).map(drop)
    }

    pub(crate) fn wait_explained(&self, cause: Cause<'_>) -> Result<()> {
        eventually("drover explain", || ensure_names(&self.site.drover(&["explain", CANARY, self.name])?, cause))
    }

    /// Waits until `drover explain`, the bundle's page and its row on the cluster's page have each shown the cause.
    pub(crate) fn wait_reported(&self, cause: Cause<'_>) -> Result<()> {
        self.wait_explained(cause)?;
        let path = format!("/bundles/main/{}", self.name);
        eventually("the bundle's page", || ensure_names(&self.site.page(&path)?, cause))?;
        eventually("the cluster's page", || {
            let (page, key) = (self.site.page(&format!("/clusters/{CANARY}"))?, format!("\"main/{}\"", self.name));
            let row = page.split("<tr").find(|row| row.contains(&key)).context("the bundle has no row")?;
            ensure_names(row, cause)
        })
    }

    /// The bundle's entry in `drover status` for one cluster.
    pub(crate) fn status(&self, cluster: &str) -> Result<Json> {
        let status = self.site.json(&["status"])?;
        fleet::bundle(&status, cluster, &format!("main/{}", self.name)).cloned().context("the bundle has no status")
    }

    pub(crate) fn rollouts(&self) -> Result<Vec<Json>> {
        Ok(serde_json::from_value(self.site.json(&["history", self.name])?["rollouts"].take())?)
    }

    /// Waits until the rollback is complete. The failed rollout must have stopped at the canary and kept its cause.
    pub(crate) fn wait_rolled_back(&self, cause: Cause<'_>) -> Result<()> {
        let rollouts = eventually("the rollback to end", || {
            let rollouts = self.rollouts()?;
            ensure!(
                rollouts.iter().any(|one| one["is_rollback"] == true && one["state"] == "done"),
                "{}",
                json!(rollouts)
            );
            Ok(rollouts)
        })?;
        let failed = rollouts.iter().find(|rollout| rollout["failed"][0]["cluster"] == CANARY);
        let failed = failed.with_context(|| format!("{CANARY} failed in no rollout: {}", json!(rollouts)))?;
        ensure!(failed["updated"] == 1 && failed["waves"][1].is_null(), "the rollout reached {LATER}: {failed}");
        ensure_names(&self.site.drover(&["history", self.name, "-o", "wide"])?, cause).context("drover history")?;
        ensure_names(&self.site.page(&format!("/rollouts/main/{}", self.name))?, cause).context("the rollout's page")
    }

    pub(crate) fn ensure_never_failed(&self) -> Result<()> {
        let rollouts = self.rollouts()?;
        let is_clean = |rollout: &Json| rollout["is_rollback"] != true && rollout["failed"][0].is_null();
        ensure!(!rollouts.is_empty() && rollouts.iter().all(is_clean), "{}", json!(rollouts));
        Ok(())
    }

    /// Waits until the Service gives this answer, or none.
    pub(crate) fn wait_answer(&self, expected: Option<&str>) -> Result<()> {
        eventually(&format!("the Service to answer {expected:?}"), || {
            let answer = self.site.cluster.request(self.name, self.name)?;
            ensure!(answer.as_deref() == expected, "it answered {answer:?}");
            Ok(())
        })
    }

    /// The release of each Pod of the workload, sorted by the Pods' names.
    pub(crate) fn pod_releases(&self) -> Result<Vec<String>> {
        let pods = self.site.cluster.pods(self.name)?;
        Ok(pods.iter().filter_map(|pod| pod["metadata"]["labels"][RELEASE_LABEL].as_str().map(str::to_owned)).collect())
    }

    /// Waits until the cluster has only Pods of this release, and the Service answers from them.
    pub(crate) fn wait_serving(&self, release: &str, replicas: usize) -> Result<()> {
        eventually(&format!("only Pods of the release {release}"), || {
            let releases = self.pod_releases()?;
            ensure!(releases == vec![release; replicas], "the Pods have {releases:?}");
            Ok(())
        })?;
        self.wait_answer(Some(release))
    }

    /// The state of the Pods and of the rollout, for the message of a failed scenario.
    pub(crate) fn diagnosis(&self) -> String {
        let parts = [
            self.site.cluster.run(&["get", "pods", "--namespace", self.name]),
            self.site.drover(&["explain", CANARY, self.name]),
            self.site.drover(&["history", self.name, "-o", "wide"]),
        ];
        parts.map(|part| part.unwrap_or_else(|error| error.to_string())).join("\n")
    }
}
