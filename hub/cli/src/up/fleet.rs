//! Runs the local fleet of `drover up`: starts the hub and spokes, watches their status and shuts them down.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use proto_wire::control::CreateJoinToken;
use proto_wire::control::execute_request::Command as HubCommand;
use proto_wire::status::{FleetStatus, GetFleetStatusRequest};
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::Instant;

use super::checkout::Checkout;
use super::child::{self, Child};
use super::clusters::{self, SpokeSpec};
use super::event::{self, Event, Kind};
use super::example::{self, Example};
use super::reporter::Reporter;
use super::settled::{self, Reason};
use super::work_dir::{WorkDir, last_error};
use super::{Arguments, absent, demo, hosts, replicas};
use crate::client::Client;
use crate::context::Context;
use crate::error::Error;
use crate::output::{self, time};
use crate::programs::Program;
use crate::sign_in::ui;

/// How often to check the deadline and the child processes.
const TICK: Duration = Duration::from_millis(500);
/// Delay before reconnecting a failed watch.
const RECONNECT_DELAY: Duration = Duration::from_millis(300);
/// Short, because the spoke starts right after its token is created.
const TOKEN_TTL: Duration = Duration::from_secs(300);
/// Long, because the link stays on the screen and works only on this machine.
const LINK_TTL: Duration = Duration::from_secs(12 * 3600);

/// Why the run ended.
pub enum Outcome {
    /// A signal such as Ctrl-C arrived.
    Interrupted,
    /// The fleet settled within `--until-settled`.
    Settled,
    /// `--until-settled` expired.
    NotSettled(Vec<Reason>),
}

/// The latest status from the hub, and the error if the watch has failed since.
#[derive(Clone, Default)]
struct HubState {
    status: FleetStatus,
    error: Option<String>,
}

pub struct Fleet {
    arguments: Arguments,
    request_timeout: Duration,
    work_dir: WorkDir,
    example: Option<Example>,
    source: String,
    /// Set if the hub follows the branch that a local source has checked out.
    checkout: Option<Checkout>,
    /// The lines that offer the demos, until those work.
    demo_hint: Option<Vec<String>>,
    reporter: Reporter,
    hubs: Vec<Child>,
    spokes: Vec<Child>,
    clusters: BTreeSet<String>,
    /// Those of `clusters` whose spoke is stopped for `drover demo outage`.
    stopped: BTreeSet<String>,
    /// Host clusters that have a spoke, or a message on why they have none.
    hosts: BTreeSet<String>,
    hub_state: HubState,
    has_settled: bool,
    addresses_changed: bool,
    started_unix_millis: u64,
}

impl Fleet {
    /// Creates the work directory and, if needed, the Git repository.
    pub fn prepare(arguments: Arguments, request_timeout: Duration) -> Result<Self> {
        Program::Hub.path()?;
        Program::Spoke.path()?;
        let work_dir = WorkDir::open(arguments.dir.as_deref())?;
        let (source, example) = match &arguments.source {
            Some(source) if !example::is_plain(Path::new(source)) => (absolute(source)?, None),
            files => {
                let has_helm = || arguments.render_options.renderer().programs.helm_version().is_some();
                let example = Example::create(&work_dir.source(), files.as_deref().map(Path::new), has_helm)?;
                (work_dir.source().display().to_string(), Some(example))
            }
        };
        Ok(Self {
            reporter: Reporter::new(arguments.output.format),
            arguments,
            request_timeout,
            work_dir,
            example,
            source,
            checkout: None,
            demo_hint: None,
            hubs: Vec::new(),
            spokes: Vec::new(),
            clusters: BTreeSet::new(),
            stopped: BTreeSet::new(),
            hosts: BTreeSet::new(),
            hub_state: HubState::default(),
            has_settled: false,
            addresses_changed: false,
            started_unix_millis: time::now_unix_millis(),
        })
    }

    /// Starts the fleet and reports its progress until `--until-settled` is decided or an error occurs.
    pub async fn run(&mut self) -> Result<Outcome> {
        let deadline = self.arguments.until_settled.map(|timeout| Instant::now() + timeout);
        let started = Event::new(Kind::Started, time::now_unix_millis());
        self.reporter.event(&started.with_message(self.work_dir.path().display().to_string()))?;
        if self.example.is_none() {
            let is_followed =
                |checkout: &Checkout| self.arguments.reference.as_ref().is_none_or(|named| *named == checkout.branch);
            self.checkout = Checkout::open(&self.source).await.filter(is_followed);
        }
        let context = self.start_hub().await?;
        let mut client = Client::new(context.clone()).with_request_timeout(self.request_timeout);
        let console = self.console_hint(&mut client).await;
        self.print_intro(&console)?;
        let (sender, mut hub_state) = watch::channel(HubState::default());
        let watcher =
            tokio::spawn(watch_status(Client::new(context).with_request_timeout(self.request_timeout), sender));
        let outcome = self.supervise(&mut client, &mut hub_state, deadline).await;
        watcher.abort();
        outcome
    }

    async fn supervise(
        &mut self,
        client: &mut Client,
        hub_state: &mut watch::Receiver<HubState>,
        deadline: Option<Instant>,
    ) -> Result<Outcome> {
        let mut tick = tokio::time::interval(TICK);
        loop {
            let is_tick = tokio::select! {
                changed = hub_state.changed() => {
                    changed.context("the task that watches the hub has stopped")?;
                    false
                }
                _ = tick.tick() => true,
            };
            self.reap_children()?;
            let latest = hub_state.borrow_and_update().clone();
            self.update(latest)?;
            self.stop_spokes_with_outage().await;
            let delay = self.start_all_spokes(client).await?;
            if is_tick && delay.is_none() {
                self.skip_absent_clusters(client).await?;
            }
            let mut reasons = Vec::from_iter(delay.into_iter().chain(self.reasons()));
            if reasons.is_empty() && deadline.is_some() {
                reasons.extend(settled::outdated_source(client, &self.hub_state.status).await);
            }
            self.print_hints().await?;
            self.report_settled(reasons.is_empty())?;
            self.reporter.state(&self.hub_state.status, &self.clusters)?;
            match deadline {
                Some(_) if reasons.is_empty() => return Ok(Outcome::Settled),
                Some(deadline) if Instant::now() >= deadline => {
                    return Ok(Outcome::NotSettled(self.with_spoke_errors(reasons)));
                }
                _ => {}
            }
        }
    }

    async fn skip_absent_clusters(&mut self, client: &mut Client) -> Result<()> {
        if !self.arguments.kubeconfigs.is_empty() && self.hub_state.error.is_none() {
            for message in absent::skip(client, &self.hub_state.status, &self.clusters).await {
                self.reporter.message(&message)?;
            }
        }
        Ok(())
    }

    /// Creates the hub on the first run, starts its replicas and saves their addresses in the context.
    async fn start_hub(&mut self) -> Result<Context> {
        let count = usize::from(self.arguments.replicas);
        let mut addresses = Vec::new();
        // Start every existing replica, even if fewer were requested, because the hub needs a majority of them.
        for number in 1..=count.max(self.work_dir.replicas()) {
            let dir = self.work_dir.replica(number);
            let is_new = !dir.exists();
            if number == 1 && !self.work_dir.context().exists() {
                replicas::init(&dir, &self.work_dir).await?;
            } else if is_new {
                replicas::join(&dir, &self.work_dir, self.request_timeout).await?;
            }
            let (child, address) = replicas::start(number, self.hub_command(&dir)?, &self.work_dir).await?;
            self.hubs.push(child);
            addresses.push(address);
            if is_new {
                // The next replica joins through the ones that are already running.
                Context::load(Some(&self.work_dir.context()))?.set_addresses(addresses.clone())?;
            }
        }
        let mut context = Context::load(Some(&self.work_dir.context()))?;
        self.addresses_changed = context.set_addresses(addresses.clone())?;
        let event = Event::new(Kind::Ready, time::now_unix_millis());
        self.reporter.event(&event.with_message(format!("hub {} at {}", context.hub_id, addresses.join(", "))))?;
        Ok(context)
    }

    fn reference(&self) -> &str {
        let branch = self.checkout.as_ref().map(|checkout| checkout.branch.as_str());
        self.arguments.reference.as_deref().or(branch).unwrap_or(example::BRANCH)
    }

    fn hub_command(&self, dir: &Path) -> Result<Command> {
        let mut command = Command::new(Program::Hub.path()?);
        command.arg("run").arg("--dir").arg(dir);
        command.args(["--listen", "127.0.0.1:0", "--web", "127.0.0.1:0", "--print-ready", &die_with_parent_flag()]);
        command.args(["--source", &self.source, "--ref", self.reference()]);
        if let Some(path) = &self.arguments.path {
            command.arg("--path").arg(path);
        }
        command.args(self.arguments.render_options.arguments());
        Ok(command)
    }

    /// A link that signs in to the web console. `--until-settled` gets none, because its output ends up in CI logs.
    async fn console_hint(&self, client: &mut Client) -> String {
        if self.arguments.until_settled.is_some() {
            return String::new();
        }
        match ui::link(client, LINK_TTL).await {
            Ok(link) => format!("\nOpen the web console; this link signs you in:\n  {link}\n"),
            Err(error) => format!("\nRun `drover ui` to open the web console. Creating a link failed: {error:#}\n"),
        }
    }

    /// Prints the paths in use and suggests what to try, on stderr or above the live table.
    fn print_intro(&mut self, console: &str) -> Result<()> {
        let work_dir = self.work_dir.path().display();
        let shell = output::shell_quote;
        let retention =
            if self.work_dir.is_temporary() { "deleted on exit unless you pass --dir" } else { "kept on exit" };
        let mut text =
            format!("\nWork folder  {work_dir} (contains the logs; {retention})\nSource       {}\n", self.source);
        if self.example.is_none() {
            text.push_str(&format!("Branch       {} (--ref names another branch or a tag)\n", self.reference()));
        }
        if self.work_dir.is_temporary() && !self.arguments.kubeconfigs.is_empty() {
            text.push_str(
                "A real cluster stays bound to its first hub and rejects any other. Pass --dir to reuse this hub.\n",
            );
        }
        let is_simulated = self.arguments.kubeconfigs.is_empty();
        if is_simulated {
            text.push_str("Clusters     simulated in memory, with their Pods; the hub and the spokes are real\n");
        }
        let binary = std::env::current_exe().context("cannot determine the path of the drover binary")?;
        if self.example.is_some() && is_simulated {
            self.demo_hint = demo::hint(&self.work_dir.source(), &binary, &self.work_dir.context());
        }
        if self.demo_hint.is_some() {
            text.push_str("\nThe demo commands appear here once the stores run their first release.\n");
        } else if let Some(example) = &self.example {
            let (file, commit) = example.hint();
            let title = "Commit a change and watch it deploy:".to_owned();
            let lines = vec![title, format!("  edit    {}", file.display()), format!("  commit  {commit}")];
            text.push_str(&format!("\n{}\n", lines.join("\n")));
            self.reporter.set_hint([vec![String::new()], lines].concat());
        }
        text.push_str(console);
        text.push_str(&format!(
            "\nIn another terminal:\n  export DROVER_CONTEXT={}\n  {} status\n\nPress Ctrl-C to stop the fleet.\n",
            shell(&self.work_dir.context()),
            shell(&binary)
        ));
        self.reporter.message(&text)
    }

    async fn print_hints(&mut self) -> Result<()> {
        if let Some(lines) = self.demo_hint.take_if(|_| demo::is_ready(&self.hub_state.status)) {
            self.reporter.message(&format!("\n{}\n", lines.join("\n")))?;
            self.reporter.set_hint([vec![String::new()], lines].concat());
        }
        if let Some(checkout) = &mut self.checkout
            && let Some(message) = checkout.new_edits(self.arguments.path.as_deref(), self.work_dir.path()).await
        {
            self.reporter.message(&message)?;
        }
        Ok(())
    }

    /// Reports processes that have exited. Fails if no hub replica is left; a dead spoke only shows as disconnected.
    fn reap_children(&mut self) -> Result<()> {
        let mut replicas = Vec::new();
        for mut replica in std::mem::take(&mut self.hubs) {
            match replica.exit_report() {
                Some(message) if replicas.is_empty() && self.arguments.replicas == 1 => return Err(anyhow!(message)),
                Some(message) => self.reporter.message(&message)?,
                None => replicas.push(replica),
            }
        }
        self.hubs = replicas;
        if self.hubs.is_empty() {
            bail!("all hub replicas have exited");
        }
        let mut running = Vec::new();
        for mut spoke in std::mem::take(&mut self.spokes) {
            match spoke.exit_report() {
                Some(message) => {
                    let event = Event::new(Kind::Died, time::now_unix_millis()).with_cluster(spoke.name());
                    let headline = message.lines().next().unwrap_or_default();
                    self.reporter.event(&event.with_message(headline.trim_start_matches(spoke.name()).trim_start()))?;
                    self.reporter.message(&message)?;
                }
                None => running.push(spoke),
            }
        }
        self.spokes = running;
        Ok(())
    }

    /// Stores the new status and reports what changed.
    fn update(&mut self, hub_state: HubState) -> Result<()> {
        for event in event::changes(&self.hub_state.status, &hub_state.status, time::now_unix_millis()) {
            self.reporter.event(&event)?;
        }
        self.hub_state = hub_state;
        Ok(())
    }

    async fn stop_spokes_with_outage(&mut self) {
        let stopping = Vec::from_iter(self.spokes.extract_if(.., |spoke| self.work_dir.has_outage(spoke.name())));
        self.stopped.extend(stopping.iter().map(|spoke| spoke.name().to_owned()));
        child::stop(vec![stopping], std::future::pending()).await;
        for name in self.stopped.extract_if(.., |name| !self.work_dir.has_outage(name)) {
            self.clusters.remove(&name);
        }
    }

    /// If the hub does not answer, returns that as a reason, and leaves the remaining spokes to the next call.
    async fn start_all_spokes(&mut self, client: &mut Client) -> Result<Option<Reason>> {
        let started = async {
            self.start_spokes(client).await?;
            self.start_host_spokes(client).await
        };
        let Err(error) = started.await else { return Ok(None) };
        let Some(Error::TimedOut { .. } | Error::Unreachable { .. } | Error::Unavailable(_) | Error::NoQuorum { .. }) =
            error.downcast_ref::<Error>()
        else {
            return Err(error);
        };
        let message = error.to_string().lines().next().unwrap_or_default().to_owned();
        self.reporter.message(&format!("warning: {message}; retrying"))?;
        Ok(Some(Reason { cluster: None, message }))
    }

    /// Starts a spoke for each cluster that has none, including clusters that later commits add.
    async fn start_spokes(&mut self, client: &mut Client) -> Result<()> {
        let Arguments { clusters: count, kubeconfigs, .. } = &self.arguments;
        let has_joined = |name: &str| self.work_dir.has_joined(name);
        let wanted = clusters::wanted(&self.hub_state.status, has_joined, *count, kubeconfigs)?;
        let Some(wanted) = wanted else { return Ok(()) };
        let is_first = self.clusters.is_empty() && self.spokes.is_empty();
        if is_first && count.is_some() && wanted.values().any(|spec| spec.is_declared) {
            self.reporter.message("--clusters is ignored because the source declares its own clusters")?;
        }
        let missing: BTreeMap<String, SpokeSpec> =
            wanted.into_iter().filter(|(name, _)| !self.clusters.contains(name)).collect();
        let kubeconfigs = kubeconfigs.len();
        for (name, spec) in missing {
            // Start at most one spoke per kubeconfig; with --dir, an earlier run may have used other clusters.
            if kubeconfigs > 0 && self.clusters.difference(&self.hosts).count() == kubeconfigs {
                break;
            }
            let command = kubernetes_spoke(&self.work_dir, &name, &spec)?;
            self.start_spoke(client, name, &spec, command).await?;
        }
        Ok(())
    }

    async fn start_host_spokes(&mut self, client: &mut Client) -> Result<()> {
        let all = self.hub_state.status.clusters.iter().filter(|cluster| {
            let is_declared = cluster.declared || self.work_dir.has_joined(&cluster.name);
            is_declared && hosts::is_host(cluster) && !clusters::is_disabled(cluster)
        });
        let is_local = Path::new(&self.source).is_absolute();
        let new = all.filter(|cluster| !self.clusters.contains(&cluster.name));
        let new: Vec<_> = new.map(|cluster| (cluster.name.clone(), hosts::skip_reason(cluster, is_local))).collect();
        for (name, skip_reason) in new {
            match (self.hosts.insert(name.clone()), skip_reason) {
                (true, Some(reason)) => self.reporter.message(&reason)?,
                (false, Some(_)) => {}
                (_, None) => {
                    let mut command = spoke_command(&self.work_dir, &name)?;
                    hosts::configure(&mut command, &self.work_dir, &name)?;
                    self.start_spoke(client, name, &SpokeSpec { kubeconfig: None, is_declared: true }, command).await?;
                }
            }
        }
        Ok(())
    }

    async fn start_spoke(
        &mut self,
        client: &mut Client,
        name: String,
        spec: &SpokeSpec,
        mut command: Command,
    ) -> Result<()> {
        if self.addresses_changed || !self.work_dir.has_joined(&name) {
            // Passed in the environment, because every local process can read command-line arguments.
            command.env("DROVER_TOKEN", join_token(client, &name, spec).await?);
        }
        command.args(self.arguments.ask.iter().map(|mode| format!("--ask={mode}")));
        self.spokes.push(Child::start(&name, command, &self.work_dir.log(&name), false)?);
        self.reporter.event(&Event::new(Kind::ClusterStarted, time::now_unix_millis()).with_cluster(&name))?;
        self.clusters.insert(name);
        Ok(())
    }

    fn reasons(&self) -> Vec<Reason> {
        match &self.hub_state.error {
            Some(error) => vec![Reason { cluster: None, message: error.clone() }],
            None => settled::unsettled_reasons(&self.hub_state.status, &self.clusters, self.started_unix_millis),
        }
    }

    /// Adds the spoke's last logged error to each disconnected cluster, because a temporary log is about to be deleted.
    fn with_spoke_errors(&self, mut reasons: Vec<Reason>) -> Vec<Reason> {
        let is_connected =
            |name: &str| self.hub_state.status.clusters.iter().any(|cluster| cluster.name == name && cluster.connected);
        for reason in &mut reasons {
            let name = reason.cluster.as_deref().filter(|name| !is_connected(name));
            if let Some(error) = name.and_then(|name| last_error(&self.work_dir.log(name))) {
                reason.message.push_str(&format!("; last error in the spoke's log: {error}"));
            }
        }
        reasons
    }

    fn report_settled(&mut self, has_settled: bool) -> Result<()> {
        if has_settled != self.has_settled {
            let kind = if has_settled { Kind::Settled } else { Kind::Unsettled };
            self.has_settled = has_settled;
            self.reporter.event(&Event::new(kind, time::now_unix_millis()))?;
        }
        Ok(())
    }

    /// Stops the spokes, then the hub, and reports the outcome.
    pub async fn stop(mut self, outcome: &Result<Outcome>, force: impl Future<Output = ()>) -> Result<ExitCode> {
        let groups = vec![std::mem::take(&mut self.spokes), std::mem::take(&mut self.hubs)];
        child::stop(groups, force).await;
        let ended = Event::new(Kind::Ended, time::now_unix_millis());
        let code = match outcome {
            Ok(Outcome::Interrupted) if self.arguments.until_settled.is_some() => {
                self.reporter.event(&ended.with_message("interrupted before the fleet settled"))?;
                ExitCode::FAILURE
            }
            Ok(Outcome::Interrupted) => {
                self.reporter.event(&ended)?;
                ExitCode::SUCCESS
            }
            Ok(Outcome::Settled) => {
                self.reporter.event(&ended.with_message("settled"))?;
                ExitCode::SUCCESS
            }
            Ok(Outcome::NotSettled(reasons)) => {
                self.report_unsettled(reasons)?;
                self.reporter.event(&ended.with_message("not settled in time"))?;
                ExitCode::FAILURE
            }
            Err(error) => {
                self.reporter.event(&ended.with_message(error.to_string().lines().next().unwrap_or_default()))?;
                ExitCode::FAILURE
            }
        };
        let is_kept = !self.work_dir.is_temporary();
        let work_dir = self.work_dir.path().to_path_buf();
        self.work_dir.close()?;
        if is_kept {
            output::write_stderr(&format!(
                "The fleet has stopped. Restart it with --dir {}.",
                output::shell_quote(&work_dir)
            ));
        }
        Ok(code)
    }

    fn report_unsettled(&mut self, reasons: &[Reason]) -> Result<()> {
        for reason in reasons {
            let event = Event::new(Kind::Unsettled, time::now_unix_millis()).with_message(&reason.message);
            self.reporter.event(&Event { cluster: reason.cluster.clone(), ..event })?;
        }
        output::write_stderr("drover: the fleet has not settled in time:");
        for reason in reasons {
            output::write_stderr(&format!("  {reason}"));
        }
        Ok(())
    }
}

/// Makes a path absolute, because the hub may use another working directory. URLs are returned unchanged.
fn absolute(source: &str) -> Result<String> {
    // A colon may be part of an scp-style Git address.
    if source.contains("://") || (source.contains(':') && !Path::new(source).exists()) {
        return Ok(source.to_owned());
    }
    if !Path::new(source).exists() {
        bail!("source {source} does not exist\n--source takes the path or https URL of a Git repository");
    }
    let path = std::fs::canonicalize(source).with_context(|| format!("cannot read {source}"))?;
    path.into_os_string()
        .into_string()
        .map_err(|path| anyhow!("path {} is not valid UTF-8; move the repository", path.display()))
}

/// Creates a single-use token. A spoke that has already joined needs one only if the hub's address has changed.
async fn join_token(client: &mut Client, name: &str, spec: &SpokeSpec) -> Result<String> {
    let (key, value) = clusters::LOCAL_LABEL;
    let token = CreateJoinToken {
        labels: if spec.is_declared { BTreeMap::new() } else { [(key.to_owned(), value.to_owned())].into() },
        names: vec![name.to_owned()],
        uses: 1,
        ttl_secs: TOKEN_TTL.as_secs(),
    };
    Ok(client.execute(HubCommand::CreateJoinToken(token), "drover up").await?.token)
}

fn spoke_command(work_dir: &WorkDir, name: &str) -> Result<Command> {
    let mut command = Command::new(Program::Spoke.path()?);
    command.arg("--dir").arg(work_dir.spoke(name)).args(["--cluster", name, &die_with_parent_flag()]);
    Ok(command)
}

fn kubernetes_spoke(work_dir: &WorkDir, name: &str, spec: &SpokeSpec) -> Result<Command> {
    let mut command = spoke_command(work_dir, name)?;
    match &spec.kubeconfig {
        None => {
            command.arg("--memory");
        }
        Some(kubeconfig) => {
            command.arg("--kubeconfig").arg(&kubeconfig.file);
            if let Some(context) = &kubeconfig.context {
                command.arg("--context").arg(context);
            }
        }
    }
    Ok(command)
}

/// Publishes the hub's status to `sender`, reconnecting until the task is aborted.
async fn watch_status(mut client: Client, sender: watch::Sender<HubState>) {
    loop {
        let error = match client.watch(GetFleetStatusRequest::default()).await {
            Ok(mut stream) => loop {
                match stream.receive().await {
                    Ok(status) => {
                        sender.send_replace(HubState { status, error: None });
                    }
                    Err(status) => break format!("the hub closed the status stream: {}", status.message()),
                }
            },
            Err(error) => error.to_string(),
        };
        sender.send_modify(|hub_state| hub_state.error = Some(error));
        tokio::time::sleep(RECONNECT_DELAY).await;
    }
}

/// The flag that makes a child exit with this process. The pid lets the child detect that it was already orphaned.
pub(super) fn die_with_parent_flag() -> String {
    format!("--die-with-parent={}", std::process::id())
}
