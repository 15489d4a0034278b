//! `drover demo`: makes one of four changes to the example fleet of a running `drover up`, and follows its rollout.

use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use proto_wire::control::SteerRollout;
use proto_wire::control::execute_request::Command;
use proto_wire::control::steer_rollout::Order;
use proto_wire::status::{Filter, FleetStatus, Health, Severity};

use super::example::Example;
use super::work_dir::{Outage, RunningFleet};
use crate::client::{Client, Settings};
use crate::context::Context;
use crate::error::Error;
use crate::fleet::{qualify_bundle, short, summary};
use crate::output::rollout::Rollout;
use crate::output::screen::Screen;
use crate::output::table::DisplayOptions;
use crate::output::wrap::wrap;
use crate::output::{self, shell_quote};
use crate::rollout::poll::Poller;
use crate::rollout::show;

const BUNDLE: &str = "storefront";
const STAGING: &str = "storefront-staging";
const POLICY_FILE: &str = "fleet/rollout.drover.yaml";
const DEPLOYMENT_FILE: &str = "storefront/deployment.yaml";
const CONFIG_FILE: &str = "storefront/config.yaml";
const BUNDLE_FILE: &str = "storefront/drover.yaml";
/// The domain is reserved, so no node can pull from it.
const BAD_REGISTRY: &str = "registry.invalid";
/// The image mirror of the stores with `hardware: pi`, which does not exist either.
const BAD_MIRROR: &str = "mirror.invalid";
/// The example starts without the approval, because its first install would wait for it too.
const APPROVAL: (&str, &str) = ("{tier: dc}}, maxConcurrent: 1}", "{tier: dc}}, maxConcurrent: 1, approval: required}");
const MINOR_VERSION: &str = "1.27";
const OFFLINE_STORE: &str = "store-lisbon";
const STEP_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(clap::Args)]
pub struct Arguments {
    /// The change to make
    #[arg(value_enum)]
    story: Story,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Story {
    /// A good release passes staging and the waves, and waits for an approval
    Release,
    /// A bad release stops at the canary, and is rolled back
    Break,
    /// A store is offline during a release, and catches up
    Outage,
    /// A release breaks one kind of store, and Drover says what they share
    Hardware,
}

/// The lines that offer the stories; `None` if the repository is not the example.
pub(super) fn hint(repository: &Path, program: &Path, context: &Path) -> Option<Vec<String>> {
    let mut lines = vec![
        "Try a change in another terminal, and watch it with `drover ui`. Each is a real commit.".to_owned(),
        format!("  export PATH={}:$PATH", shell_quote(program.parent()?)),
        format!("  export DROVER_CONTEXT={}", shell_quote(context)),
    ];
    for story in Story::value_variants().iter().filter_map(ValueEnum::to_possible_value) {
        let help = story.get_help().map(ToString::to_string).unwrap_or_default();
        lines.push(format!("  drover demo {:<8} # {help}", story.get_name()));
    }
    is_example(repository).then_some(lines)
}

pub(super) fn is_example(repository: &Path) -> bool {
    [POLICY_FILE, DEPLOYMENT_FILE, CONFIG_FILE].iter().all(|file| repository.join(file).is_file())
}

/// Gives the example's stores an image mirror from which nothing is pulled yet. A wrong value that is new would reach only one store,
/// so the hardware story needs one that the stores have had all along.
pub(super) fn add_mirrors(repository: &Path) -> Result<()> {
    let file = repository.join(BUNDLE_FILE);
    let Some(text) = fs::read_to_string(&file).ok().filter(|_| is_example(repository)) else { return Ok(()) };
    let production = "    registry: {default: docker.io/nginxinc}\n";
    let text = text
        .replace("registry: docker.io/nginxinc}", "registry: docker.io/nginxinc, mirror: docker.io/nginxinc}")
        .replace(production, &format!("{production}    mirror: {{default: docker.io/nginxinc}}\n"))
        .replace("variables: {replicas: 1}", &format!("variables: {{replicas: 1, mirror: {BAD_MIRROR}}}"));
    fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
    // A variable that no object uses is not deployed, and so never tried.
    let file = repository.join(CONFIG_FILE);
    let text = fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let text = text.replace("    log.level=", "    image.mirror=${mirror}\n    log.level=");
    fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))
}

/// Whether the stories work: each of the storefront's clusters is connected and has reported on a release.
pub(super) fn is_ready(status: &FleetStatus) -> bool {
    let bundles = [BUNDLE, STAGING].map(qualify_bundle);
    let is_store_connected = status.clusters.iter().any(|cluster| cluster.name == OFFLINE_STORE && cluster.connected);
    let deployments = status.clusters.iter().flat_map(|cluster| &cluster.deployments);
    let mut own = deployments.filter(|deployment| bundles.contains(&deployment.bundle)).peekable();
    is_store_connected
        && own.peek().is_some()
        && own.all(|deployment| !matches!(deployment.severity(), Severity::Unknown | Severity::Progressing))
}

pub async fn run(arguments: Arguments, settings: &Settings) -> Result<ExitCode> {
    let context = Context::load(settings.context.as_deref())?.path;
    let fleet = RunningFleet::beside(&context).filter(|fleet| is_example(&fleet.source())).with_context(|| {
        format!(
            "{} is not the context of a running example fleet\nstart one with `make demo` or `drover up`, and export \
             the DROVER_CONTEXT that it prints",
            context.display()
        )
    })?;
    let example = Example::open(&fleet.source());
    let has_staging = fs::read_to_string(fleet.source().join(BUNDLE_FILE)).is_ok_and(|text| text.contains(STAGING));
    let mut demo = Demo { client: settings.client()?, fleet, example, has_staging };
    demo.await_start().await?;
    say("The hub, the spokes and the commits are real. The clusters and their Pods are simulated.\n")?;
    match arguments.story {
        Story::Release => demo.release().await?,
        Story::Break => demo.break_canary().await?,
        Story::Outage => demo.outage().await?,
        Story::Hardware => demo.break_hardware().await?,
    }
    demo.name_unhealthy().await?;
    Ok(ExitCode::SUCCESS)
}

fn say(text: &str) -> Result<()> {
    output::write(&wrap(&format!("{text}\n"), DisplayOptions::for_stdout().width))
}

struct Demo {
    client: Client,
    fleet: RunningFleet,
    example: Example,
    /// False in a `--dir` that has the example of 0.3.0.
    has_staging: bool,
}

impl Demo {
    /// Waits for the first installation. A later story copes with clusters that an earlier one has left behind.
    async fn await_start(&mut self) -> Result<()> {
        let is_first = self.example.git(&["rev-list", "--count", "HEAD"])? == "1";
        let mut poller = Poller::new(Some(STEP_TIMEOUT));
        loop {
            if let Some(status) = poller.ask(Box::pin(self.client.status_of(&[]))).await? {
                let is_real = status.clusters.iter().any(|one| one.connected && !self.fleet.is_simulated(&one.name));
                let is_simulated = self.fleet.is_simulated(OFFLINE_STORE);
                ensure!(
                    is_simulated || !is_real,
                    "the demo needs simulated clusters\nstart the fleet without --kubeconfig, or run `make demo` without CLUSTERS=kube"
                );
                if is_simulated && (!is_first || is_ready(&status)) {
                    return Ok(());
                }
            }
            poller.progress("Waiting for the fleet to start.");
            ensure!(poller.pause().await, "the fleet has not started\nsee `drover status`");
        }
    }

    async fn release(&mut self) -> Result<()> {
        let commit = self.ship(Story::Release).await?;
        let rollout = self.follow(BUNDLE, |rollout| has_status(rollout, &commit, "awaiting_approval")).await?;
        say(&format!(
            "{} stores run the release. The wave \"online\" waits for `drover rollout approve storefront`.",
            healthy(&rollout)
        ))?;
        say("`drover get versions` shows what runs where.")
    }

    async fn break_canary(&mut self) -> Result<()> {
        self.ship(Story::Break).await?;
        // A rollback shows the commit that it returns to. That of a person is from before this story.
        self.follow(BUNDLE, |rollout| rollout.status_or_state() == "rolled_back" && rollout.pinned.is_none()).await?;
        say("Only the canary got this release. Git still has it; `drover demo release` commits a fix.")
    }

    async fn break_hardware(&mut self) -> Result<()> {
        let has_mirrors =
            fs::read_to_string(self.fleet.source().join(BUNDLE_FILE)).is_ok_and(|text| text.contains(BAD_MIRROR));
        ensure!(has_mirrors, "this example is from an older Drover\nrun `drover up` with a new --dir");
        let commit = self.ship(Story::Hardware).await?;
        // The hint compares the failed stores with the healthy ones, so all must have reported.
        let has_ended = |rollout: &Rollout| {
            has_status(rollout, &commit, "failed") && rollout.waves.iter().all(|wave| wave.updating == 0)
        };
        let rollout = self.follow(BUNDLE, has_ended).await?;
        let filter = Filter { bundles: vec![rollout.bundle], ..Filter::default() };
        for hint in
            summary::errors_with_hints(&mut self.client, &filter).await?.into_iter().filter_map(|error| error.hint)
        {
            say(&format!("What the failed stores share: {}.", hint.message))?;
        }
        say(
            "They stay broken, so that you can look. `drover status --unhealthy` says what broke, why, and whose commit it was.",
        )?;
        say("`drover rollback storefront` undoes that commit, and `drover demo release` commits a fix.")
    }

    async fn outage(&mut self) -> Result<()> {
        let outage = Outage::begin(&self.fleet, OFFLINE_STORE)?;
        say(&format!("Stopping the spoke of {OFFLINE_STORE}. A rollout waits a minute for it, and then goes on."))?;
        self.await_connection(false).await?;
        let commit = self.ship(Story::Outage).await?;
        let before = self.follow(BUNDLE, |rollout| has_status(rollout, &commit, "awaiting_approval")).await?;
        say(&format!("Starting the spoke of {OFFLINE_STORE} again.\n"))?;
        drop(outage);
        self.await_connection(true).await?;
        self.follow(BUNDLE, |rollout| healthy(rollout) > healthy(&before)).await?;
        say(&format!("{OFFLINE_STORE} has caught up."))
    }

    /// An earlier story, or a commit of the user, may have left clusters without a working storefront.
    async fn name_unhealthy(&mut self) -> Result<()> {
        let bundle = qualify_bundle(BUNDLE);
        let mut clusters = self.client.status_of(&[]).await?.clusters;
        clusters.retain(|cluster| {
            cluster
                .deployments
                .iter()
                .any(|deployment| deployment.bundle == bundle && deployment.health() != Health::Healthy)
        });
        let names: Vec<String> = clusters.into_iter().map(|cluster| cluster.name).collect();
        let Some(first) = names.first() else { return Ok(()) };
        say(&format!("Not healthy: {}. See `drover explain {first} {BUNDLE}`.", names.join(", ")))
    }

    /// Commits the story's release, and follows it through staging. Returns the commit's id.
    async fn ship(&mut self, story: Story) -> Result<String> {
        let changes = self.example.git(&["status", "--porcelain", "--untracked-files=no"])?;
        let source = self.fleet.source();
        ensure!(changes.is_empty(), "{} has uncommitted changes\ncommit or undo them first", source.display());
        let number = self.example.git(&["rev-list", "--count", "HEAD"])?;
        self.edit(story, &number)?;
        let detail = match story {
            Story::Release => "",
            Story::Break => " with a wrong registry for the stores",
            Story::Outage => " during an outage",
            Story::Hardware => " from the stores' image mirrors",
        };
        let message = format!("Release {MINOR_VERSION}.{number}{detail}");
        self.example.git(&["commit", "--quiet", "--all", "--message", &message])?;
        let commit = self.example.git(&["rev-parse", "HEAD"])?;
        say(&format!(
            "Committed {}: {message}\nSee it with `git -C {} show`.\n",
            short(&commit),
            shell_quote(&source)
        ))?;
        if self.has_staging {
            self.follow(STAGING, |rollout| has_status(rollout, &commit, "succeeded")).await?;
        }
        Ok(commit)
    }

    /// Writes a new version and banner, and replaces the fault of an earlier story with that of this one.
    fn edit(&self, story: Story, number: &str) -> Result<()> {
        let source = self.fleet.source();
        let read = |file: &str| fs::read_to_string(source.join(file)).with_context(|| format!("cannot read {file}"));
        let registry = match story {
            Story::Hardware => "${mirror}",
            _ if self.has_staging => "${registry}",
            Story::Break => BAD_REGISTRY,
            _ => "docker.io/nginxinc",
        };
        let image = format!("{registry}/nginx-unprivileged:{MINOR_VERSION}.{number}");
        let mut files = vec![
            (POLICY_FILE, policy(&read(POLICY_FILE)?, story)?),
            (DEPLOYMENT_FILE, with_value(&read(DEPLOYMENT_FILE)?, "image", &image)),
            (CONFIG_FILE, with_value(&read(CONFIG_FILE)?, "banner", &format!("Offer {number} in all our shops!"))),
        ];
        if self.has_staging {
            files.push((BUNDLE_FILE, with_fault(&read(BUNDLE_FILE)?, story)));
        }
        for (file, text) in files {
            fs::write(source.join(file), text).with_context(|| format!("cannot write {file}"))?;
        }
        Ok(())
    }

    /// Shows the progress of the bundle's rollout until it is as expected, and then its description.
    async fn follow(&mut self, bundle: &str, is_expected: impl Fn(&Rollout) -> bool) -> Result<Rollout> {
        let mut poller = Poller::new(Some(STEP_TIMEOUT));
        let mut screen = Screen::for_stdout();
        loop {
            if let Some(rollout) = poller.ask(Box::pin(show::rollout(&mut self.client, bundle))).await? {
                let display = DisplayOptions::for_stdout();
                let description = show::text(&rollout, display) + "\n";
                if is_expected(&rollout) {
                    screen.print(&description)?;
                    return Ok(rollout);
                }
                if rollout.pinned.is_some()
                    && poller.ask(Box::pin(self.steer(&rollout, Order::Unpin))).await? == Some(true)
                {
                    screen.print(&format!(
                        "Removed the pin of your rollback, as `drover rollback {bundle} --unpin` does.\n\n"
                    ))?;
                } else if matches!(rollout.status_or_state(), "running" | "rolling_back" | "paused" | "blocked") {
                    let wait = poller.ask(Box::pin(self.countdown(&rollout))).await?.flatten();
                    if screen.is_live() {
                        screen.draw(&(description + &wrap(&wait.unwrap_or_default(), display.width)))?;
                    } else if let Some(line) = wait.or(rollout.message) {
                        poller.progress(&line);
                    }
                }
            }
            ensure!(poller.pause().await, "the rollout took another course\nsee `drover rollout describe {bundle}`");
        }
    }

    /// Returns whether the hub accepted the order.
    async fn steer(&mut self, rollout: &Rollout, order: Order) -> Result<bool, Error> {
        let request = SteerRollout {
            bundle: rollout.bundle.clone(),
            goal: rollout.goal.clone().into(),
            order: order.into(),
            ..SteerRollout::default()
        };
        match self.client.execute(Command::SteerRollout(request), "drover demo").await {
            // The rollout has moved on since it was read.
            Err(Error::Refused(_)) => Ok(false),
            result => result.map(|_| true),
        }
    }

    /// The rest of a soak, or of the wait for the disconnected store. The hub's own message counts down to a failure.
    async fn countdown(&mut self, rollout: &Rollout) -> Result<Option<String>, Error> {
        if let Some(wave) = rollout.waves.iter().find(|wave| wave.status == "soaking") {
            return Ok(Some(format!("The soak of wave {:?} ends in {}s.", wave.title, wave.soak_remaining_secs)));
        }
        show::reconnect_countdown(&mut self.client, &[OFFLINE_STORE.to_owned()]).await
    }

    async fn await_connection(&mut self, is_connected: bool) -> Result<()> {
        let poller = Poller::new(Some(STEP_TIMEOUT));
        loop {
            let clusters = self.client.status_of(&[OFFLINE_STORE.to_owned()]).await?.clusters;
            if clusters.first().is_some_and(|store| store.connected) == is_connected {
                return Ok(());
            }
            ensure!(poller.pause().await, "nothing happened to {OFFLINE_STORE}\nsee `drover explain {OFFLINE_STORE}`");
        }
    }
}

/// The stores that are healthy on the rollout's release.
fn healthy(rollout: &Rollout) -> u64 {
    rollout.waves.iter().filter(|wave| wave.title != "online").map(|wave| wave.healthy).sum()
}

fn has_status(rollout: &Rollout, commit: &str, status: &str) -> bool {
    rollout.commit.as_deref() == Some(commit) && rollout.status_or_state() == status
}

fn policy(text: &str, story: Story) -> Result<String> {
    let (old, new) = APPROVAL;
    let mut text = text.replace(old, new);
    ensure!(text.contains(new), "{POLICY_FILE} no longer has `{old}`\nundo your change to it, or start a new demo");
    if !text.contains("crashGrace") {
        text = text.replace("  onFailure:", "  crashGrace: 15s\n  onFailure:");
    }
    // A rollback would end the failures that the hint is about.
    Ok(with_value(&text, "onFailure", if story == Story::Hardware { "pause" } else { "rollback" }))
}

/// The fault is an override for production, so staging cannot catch it. The file ends with those overrides.
fn with_fault(bundles: &str, story: Story) -> String {
    let text: String =
        bundles.lines().filter(|line| !line.contains(BAD_REGISTRY)).flat_map(|line| [line, "\n"]).collect();
    if story != Story::Break {
        return text;
    }
    format!("{text}  - {{selector: {{matchLabels: {{tier: store}}}}, variables: {{registry: {BAD_REGISTRY}}}}}\n")
}

/// Replaces the value on each line of YAML that has this key.
fn with_value(text: &str, key: &str, value: &str) -> String {
    let line = |line: &str| match line.split_once(&format!("{key}: ")) {
        Some((indent, _)) if indent.trim().is_empty() => format!("{indent}{key}: {value}\n"),
        _ => format!("{line}\n"),
    };
    text.lines().map(line).collect()
}
