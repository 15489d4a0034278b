//! Benchmarks the time from `git push` until the last object is applied in real clusters. Compares a webhook-triggered
//! hub, with and without the preflight dry-run, to a minimal program that fetches and applies the same objects
//! concurrently, also with and without a dry-run.

mod bare;
mod watched;

use std::fs;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hub_git::limits;
use tests_tools::cluster::Options;
use tests_tools::fleet::{Backend, Fleet, Repo, is_settled};
use tests_tools::gitea::Gitea;
use tests_wire::receiver::{self, Receiver};
use tokio::task::block_in_place;

use crate::figure::Figure;
use crate::show;
use crate::stats::Times;
use watched::Watched;

/// The number of real clusters, each with its own etcd and kube-apiserver.
const CLUSTERS: usize = 4;
/// The numbers of ConfigMaps per bundle.
const COUNTS: [usize; 2] = [10, 200];
const SECRET: &str = "known to both";

/// A Git server, a hub that follows one of its repositories, and clusters.
struct Testbed {
    gitea: Gitea,
    /// Gets the same webhooks as the hub, to time them.
    webhooks: Receiver,
    fleet: Fleet,
    clusters: Vec<tests_tools::Cluster>,
}

/// One of the two bundles of each size.
#[derive(Clone, Copy)]
struct Bundle {
    count: usize,
    /// The number of objects that a commit changes.
    changed: usize,
    has_preflight: bool,
}

/// Times from the start of `git push`.
#[derive(Default)]
struct Stages {
    pushed: Times,
    webhook: Times,
    first_applied: Times,
    last_applied: Times,
    /// `last_applied` less the time from the end of the push until the webhook, for which the reference does not wait.
    without_webhook_delay: Times,
}

pub(crate) async fn run(rounds: usize, changes: &[usize]) -> Result<()> {
    ensure!(rounds > 0, "push needs at least one round");
    let site = block_in_place(Testbed::start)?;
    let kubeconfigs: Vec<_> = site.clusters.iter().map(|cluster| cluster.kubeconfig()).collect();
    let watched = Watched::start(&kubeconfigs).await?;
    let bare = bare::Bare::new(&site.gitea, &kubeconfigs).await?;
    show(&[("real clusters, commits", format!("{CLUSTERS}, {rounds}"))]);
    for &changed in changes {
        let count =
            COUNTS.into_iter().find(|count| (1..=*count).contains(&changed)).context("--pushed takes 1 to 200")?;
        let bundles = Bundle::both(count).map(|bundle| Bundle { changed, ..bundle });
        let (mut stages, mut references) = <([Stages; 2], [Stages; 2])>::default();
        let mut offsets = Vec::new();
        for round in 0..=rounds {
            // The first round is a warm-up.
            if round == 1 {
                (stages, references) = Default::default();
                offsets = site.audit_offsets()?;
            }
            // Alternate, so that all four see the same machine load.
            for ((bundle, stages), reference) in bundles.iter().zip(&mut stages).zip(&mut references) {
                let value = format!("round-{changed}-{round}-{}", bundle.name());
                site.measure(*bundle, &value, &watched, stages).await?;
                write(bare.repo(), &format!("of-{changed}"), changed, &value)?;
                bare.repo().commit(&value)?;
                let (start, namespace) = (Instant::now(), namespace("bare", count));
                bare.push_and_apply(&namespace, changed, bundle.has_preflight).await?;
                reference.add_applies(start, watched.wait_for_value(&namespace, changed, &value).await?);
            }
        }
        show(&[("ConfigMaps that change", format!("{changed} of {count}"))]);
        for ((bundle, stages), reference) in bundles.iter().zip(&stages).zip(&references) {
            stages.record(*bundle, reference);
            show(&[("  requests per cluster and commit", site.check_requests(*bundle, &offsets, rounds)?)]);
        }
    }
    Ok(())
}

impl Bundle {
    fn both(count: usize) -> [Self; 2] {
        [true, false].map(|has_preflight| Self { count, changed: count, has_preflight })
    }

    /// Also its folder and its namespace.
    fn name(self) -> String {
        namespace(if self.has_preflight { "checked" } else { "direct" }, self.count)
    }
}

impl Stages {
    fn record(&self, bundle: Bundle, reference: &Self) {
        let setting = if bundle.has_preflight { "" } else { " with `preflight: false`" };
        let measurement =
            format!("`git push`, until {} objects are applied in four real clusters{setting}", bundle.changed);
        Figure::new(measurement, self.last_applied.brief()).record();
        let (own, bare) = (&self.without_webhook_delay, &reference.last_applied);
        Figure::of_times("The same without Gitea's delay of the webhook", own, bare, "for a bare loop")
            .target(1.2)
            .record();
        show(&[
            ("  until git push returns", self.pushed.to_string()),
            ("  until Gitea sends the webhook", self.webhook.to_string()),
            ("  until the first is applied", self.first_applied.to_string()),
            ("  the same for the bare loop", reference.first_applied.to_string()),
        ]);
    }

    fn add_applies(&mut self, start: Instant, applied: Range<Instant>) {
        self.first_applied.push(applied.start.duration_since(start));
        self.last_applied.push(applied.end.duration_since(start));
    }
}

impl Testbed {
    fn start() -> Result<Self> {
        let options = (0..CLUSTERS).map(|number| Options::bare(&cluster(number))).collect();
        let clusters = tests_tools::Cluster::start_all(options)?;
        let gitea = Gitea::start()?;
        gitea.create("fleet")?;
        let mut fleet = Fleet::new()?;
        fleet.repo.write("drover.yaml", &declarations())?;
        for bundle in COUNTS.into_iter().flat_map(Bundle::both) {
            write(&fleet.repo, &bundle.name(), bundle.count, "first")?;
        }
        let head = fleet.repo.commit("the first")?;
        let credentials = fleet.dir().join("credentials");
        write_private(
            &credentials.join("fleet"),
            &[("token", gitea.token()), ("ca.pem", gitea.ca()), ("webhook", SECRET)],
        )?;
        fleet.follow(&gitea.https("fleet"));
        let folder = credentials.to_str().context("the temporary folder is not UTF-8")?;
        // Poll once a day, so that only the webhook triggers a fetch.
        let args = ["--credentials-dir", folder, "--credentials", "fleet", "--poll", "1d", "--hooks", "127.0.0.1:0"];
        fleet.hub_args(&args);
        let mut site = Self { gitea, webhooks: Receiver::start(|_| receiver::OK)?, fleet, clusters };
        site.push()?;
        site.fleet.start_hub()?;
        site.gitea.add_webhook("fleet", &format!("{}/hooks/gitea", site.fleet.hooks()?), SECRET)?;
        site.gitea.add_webhook("fleet", &site.webhooks.url(), SECRET)?;
        for (number, cluster_of) in site.clusters.iter().enumerate() {
            site.fleet.join(&cluster(number), Backend::Kube(cluster_of.kubeconfig()))?;
        }
        site.wait_finished(&head)?;
        Ok(site)
    }

    /// Times a commit that changes ConfigMaps of a bundle.
    async fn measure(&self, bundle: Bundle, value: &str, watched: &Watched, stages: &mut Stages) -> Result<()> {
        write(&self.fleet.repo, &bundle.name(), bundle.changed, value)?;
        let commit = self.fleet.repo.commit(value)?;
        let start = Instant::now();
        self.push()?;
        let pushed = start.elapsed();
        let applied = watched.wait_for_value(&bundle.name(), bundle.changed, value).await?;
        let webhooks = block_in_place(|| self.webhooks.wait(&commit, |_| true))?;
        let webhook = webhooks.first().context("Gitea sent no webhook")?.at.duration_since(start);
        stages.pushed.push(pushed);
        stages.webhook.push(webhook);
        let delay = webhook.saturating_sub(pushed);
        stages.without_webhook_delay.push(applied.end.duration_since(start).saturating_sub(delay));
        stages.add_applies(start, applied);
        block_in_place(|| self.wait_finished(&commit))?;
        // The hub limits the rate of fetches, which would delay the next commit.
        tokio::time::sleep(Duration::from_millis(limits::WEBHOOK_FETCH_MILLIS_MIN)).await;
        Ok(())
    }

    /// Waits until the hub reports every bundle of the commit as Applied and Healthy in every cluster.
    fn wait_finished(&self, commit: &str) -> Result<()> {
        let is_finished = |status: &serde_json::Value| {
            let is_connected = |number: usize| status["clusters"][number]["connected"] == true;
            (0..CLUSTERS).all(is_connected) && is_settled(status, commit)
        };
        let description = format!("all clusters to settle at {commit}");
        self.fleet.wait(&description, is_finished).map(drop).with_context(|| self.fleet.hub_log())
    }

    /// The length of each cluster's audit log.
    fn audit_offsets(&self) -> Result<Vec<usize>> {
        self.clusters.iter().map(|cluster| Ok(cluster.audit()?.len())).collect()
    }

    /// Checks that every commit since `offsets` applied each object, after a dry-run exactly if the bundle has a
    /// preflight and several objects change. Returns the average numbers of requests, as text.
    fn check_requests(&self, bundle: Bundle, offsets: &[usize], commits: usize) -> Result<String> {
        let (name, expected) = (bundle.name(), bundle.changed * commits);
        let mut totals = [0; 3];
        for (cluster, offset) in self.clusters.iter().zip(offsets) {
            let mut requests = cluster.audit()?.split_off(*offset);
            requests.retain(|request| request.namespace == name);
            let patches = requests.iter().filter(|request| request.verb == "patch" && request.code == 200);
            let dry_runs = patches.clone().filter(|request| request.uri.contains("dryRun=All")).count();
            let applies = patches.count() - dry_runs;
            ensure!(
                applies >= expected
                    && if bundle.has_preflight && bundle.changed > 1 { dry_runs >= expected } else { dry_runs == 0 },
                "{name} made {dry_runs} dry-runs and {applies} applies for {expected} changes"
            );
            for (total, count) in totals.iter_mut().zip([dry_runs, applies, requests.len() - dry_runs - applies]) {
                *total += count;
            }
        }
        let [dry_runs, applies, others] = totals.map(|total| total as f64 / (CLUSTERS * commits) as f64);
        Ok(format!("{dry_runs:.0} dry-runs, {applies:.0} applies, {others:.0} others in its namespace"))
    }

    fn push(&self) -> Result<()> {
        let url = self.gitea.https("fleet");
        self.gitea.git(self.fleet.repo.dir(), &["push", "--quiet", &url, "HEAD:main"]).map(drop)
    }
}

/// Writes files that only their owner can read.
fn write_private(folder: &Path, files: &[(&str, &str)]) -> Result<()> {
    fs::create_dir_all(folder)?;
    for (name, text) in files {
        let path = folder.join(name);
        fs::write(&path, text)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
    }
    Ok(())
}

fn cluster(number: usize) -> String {
    format!("cluster-{number}")
}

fn namespace(prefix: &str, count: usize) -> String {
    format!("{prefix}-{count}")
}

fn declarations() -> String {
    let mut text = String::new();
    for number in 0..CLUSTERS {
        let name = cluster(number);
        text.push_str(&format!("---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: {name}}}\n"));
    }
    for bundle in COUNTS.into_iter().flat_map(Bundle::both) {
        let (name, preflight) = (bundle.name(), if bundle.has_preflight { "" } else { ", preflight: false" });
        text.push_str(&format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\n\
             spec: {{path: {name}, namespace: {name}, targets: [{{name: all, selector: {{}}}}]{preflight}}}\n"
        ));
    }
    text
}

/// Writes the ConfigMaps of a bundle, about half a kilobyte each.
fn write(repo: &Repo, folder: &str, count: usize, value: &str) -> Result<()> {
    for number in 0..count {
        let mut text = format!("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: object-{number}\ndata:\n");
        text.push_str(&format!("  value: {value}\n"));
        for line in 0..8 {
            text.push_str(&format!("  setting-{line}: \"what object {number} has to say of it\"\n"));
        }
        repo.write(&format!("{folder}/object-{number}.yaml"), &text)?;
    }
    Ok(())
}
