//! Runs the local fleet of `drover up`: starts the hub and spokes, watches their status and shuts them down.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use proto_wire::control::CreateJoinToken;
use proto_wire::control::execute_request::Command as Verb;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_stream::StreamExt;

use super::Arguments;
use super::child::{self, Child};
use super::clusters::{self, Start};
use super::event::{self, Event, Kind};
use super::example::{self, Example};
use super::folder::{Folder, last_words};
use super::replicas;
use super::settled::{self, Reason};
use super::show::Show;
use crate::client::Client;
use crate::context::Context;
use crate::output::{self, time};
use crate::programs::Program;
use crate::view::Status;

/// How often to check the deadline and the child processes.
const TICK: Duration = Duration::from_millis(500);
/// Delay before reconnecting a failed watch.
const WATCH_PAUSE: Duration = Duration::from_millis(300);
/// Short, because the spoke starts right after its token is created.
const TOKEN_TTL: Duration = Duration::from_secs(300);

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
struct News {
    status: Status,
    error: Option<String>,
}

pub struct Fleet {
    arguments: Arguments,
    folder: Folder,
    example: Option<Example>,
    source: String,
    show: Show,
    hubs: Vec<Child>,
    spokes: Vec<Child>,
    clusters: BTreeSet<String>,
    news: News,
    has_settled: bool,
    has_moved: bool,
    begun_unix_millis: u64,
}

impl Fleet {
    /// Creates the work directory and, if needed, the Git repository.
    pub fn prepare(arguments: Arguments) -> Result<Self> {
        Program::Hub.path()?;
        Program::Spoke.path()?;
        let folder = Folder::open(arguments.dir.as_deref())?;
        let (source, example) = match &arguments.source {
            Some(source) if !example::is_plain(Path::new(source)) => (absolute(source)?, None),
            files => {
                let example = Example::create(&folder.source(), files.as_deref().map(Path::new))?;
                (folder.source().display().to_string(), Some(example))
            }
        };
        Ok(Self {
            show: Show::new(arguments.output.format),
            arguments,
            folder,
            example,
            source,
            hubs: Vec::new(),
            spokes: Vec::new(),
            clusters: BTreeSet::new(),
            news: News::default(),
            has_settled: false,
            has_moved: false,
            begun_unix_millis: time::now_unix_millis(),
        })
    }

    /// Starts the fleet and reports its progress until `--until-settled` is decided or an error occurs.
    pub async fn run(&mut self) -> Result<Outcome> {
        let deadline = self.arguments.until_settled.map(|timeout| Instant::now() + timeout);
        let started = Event::new(Kind::Started, time::now_unix_millis());
        self.show.event(&started.saying(self.folder.path().display().to_string()))?;
        let context = self.start_hub().await?;
        self.introduce()?;
        let mut client = Client::new(context.clone());
        let (sender, mut news) = watch::channel(News::default());
        let watcher = tokio::spawn(follow(Client::new(context), sender));
        let outcome = self.follow(&mut client, &mut news, deadline).await;
        watcher.abort();
        outcome
    }

    async fn follow(
        &mut self,
        client: &mut Client,
        news: &mut watch::Receiver<News>,
        deadline: Option<Instant>,
    ) -> Result<Outcome> {
        let mut tick = tokio::time::interval(TICK);
        loop {
            tokio::select! {
                changed = news.changed() => changed.context("the task that watches the hub has stopped")?,
                _ = tick.tick() => {}
            }
            self.look_after_programs()?;
            let latest = news.borrow_and_update().clone();
            self.take(latest)?;
            self.start_spokes(client).await?;
            let reasons = self.reasons();
            self.note_settled(reasons.is_empty())?;
            self.show.state(&self.news.status, &self.clusters)?;
            match deadline {
                Some(_) if reasons.is_empty() => return Ok(Outcome::Settled),
                Some(deadline) if Instant::now() >= deadline => {
                    return Ok(Outcome::NotSettled(self.with_last_words(reasons)));
                }
                _ => {}
            }
        }
    }

    /// Creates the hub on the first run, starts its replicas and saves their addresses in the context.
    async fn start_hub(&mut self) -> Result<Context> {
        let count = usize::from(self.arguments.replicas);
        let mut addresses = Vec::new();
        // Start every existing replica, even if fewer were requested, because the hub needs a majority of them.
        for number in 1..=count.max(self.folder.replicas()) {
            let dir = self.folder.replica(number);
            let is_new = !dir.exists();
            if number == 1 && !self.folder.context().exists() {
                replicas::init(&dir, &self.folder).await?;
            } else if is_new {
                replicas::join(&dir, &self.folder).await?;
            }
            let (child, address) = replicas::start(number, self.run_hub(&dir)?, &self.folder).await?;
            self.hubs.push(child);
            addresses.push(address);
            if is_new {
                // The next replica joins through the ones that are already running.
                Context::load(Some(&self.folder.context()))?.move_to(addresses.clone())?;
            }
        }
        let mut context = Context::load(Some(&self.folder.context()))?;
        self.has_moved = context.move_to(addresses.clone())?;
        let event = Event::new(Kind::Ready, time::now_unix_millis());
        self.show.event(&event.saying(format!("hub {} at {}", context.hub_id, addresses.join(", "))))?;
        Ok(context)
    }

    fn run_hub(&self, dir: &Path) -> Result<Command> {
        let mut command = Command::new(Program::Hub.path()?);
        command.arg("run").arg("--dir").arg(dir);
        command.args(["--listen", "127.0.0.1:0", "--print-ready", &die_with_us()]);
        command.arg("--source").arg(&self.source);
        match &self.arguments.reference {
            Some(reference) => command.arg("--ref").arg(reference),
            None => command.args(["--ref", example::BRANCH]),
        };
        if let Some(path) = &self.arguments.path {
            command.arg("--path").arg(path);
        }
        command.args(self.arguments.renders.arguments());
        Ok(command)
    }

    /// Prints the paths in use and suggests what to try, on stderr or above the live table.
    fn introduce(&mut self) -> Result<()> {
        let folder = self.folder.path().display();
        let shell = output::shell_word;
        let retention =
            if self.folder.is_temporary() { "deleted on exit unless you pass --dir" } else { "kept on exit" };
        let mut text =
            format!("\nWork folder  {folder} (contains the logs; {retention})\nSource       {}\n", self.source);
        if self.folder.is_temporary() && !self.arguments.kubeconfigs.is_empty() {
            text.push_str(
                "A real cluster stays bound to its first hub and rejects any other. Pass --dir to reuse this hub.\n",
            );
        }
        if let Some(example) = &self.example {
            let (file, commit) = example.hint();
            let lines = [format!("  edit    {}", file.display()), format!("  commit  {commit}")];
            let title = "Commit a change and watch it deploy:".to_owned();
            text.push_str(&format!("\n{title}\n{}\n", lines.join("\n")));
            self.show.keep_in_sight([vec![String::new(), title], lines.to_vec()].concat());
        }
        let binary = std::env::current_exe().context("cannot determine the path of the drover binary")?;
        text.push_str(&format!(
            "\nIn another terminal:\n  export DROVER_CONTEXT={}\n  {} status\n\nPress Ctrl-C to stop the fleet.\n",
            shell(&self.folder.context()),
            shell(&binary)
        ));
        self.show.tell(&text)
    }

    /// Reports processes that have exited. Fails if no hub replica is left; a dead spoke only shows as disconnected.
    fn look_after_programs(&mut self) -> Result<()> {
        let mut replicas = Vec::new();
        for mut replica in std::mem::take(&mut self.hubs) {
            match replica.death() {
                Some(message) if replicas.is_empty() && self.arguments.replicas == 1 => return Err(anyhow!(message)),
                Some(message) => self.show.tell(&message)?,
                None => replicas.push(replica),
            }
        }
        self.hubs = replicas;
        if self.hubs.is_empty() {
            bail!("all hub replicas have exited");
        }
        let mut running = Vec::new();
        for mut spoke in std::mem::take(&mut self.spokes) {
            match spoke.death() {
                Some(message) => {
                    let event = Event::new(Kind::Died, time::now_unix_millis()).of_cluster(spoke.name());
                    let headline = message.lines().next().unwrap_or_default();
                    self.show.event(&event.saying(headline.trim_start_matches(spoke.name()).trim_start()))?;
                    self.show.tell(&message)?;
                }
                None => running.push(spoke),
            }
        }
        self.spokes = running;
        Ok(())
    }

    /// Stores the new status and reports what changed.
    fn take(&mut self, news: News) -> Result<()> {
        for event in event::changes(&self.news.status, &news.status, time::now_unix_millis()) {
            self.show.event(&event)?;
        }
        self.news = news;
        Ok(())
    }

    /// Starts a spoke for each cluster that has none, including clusters that later commits add.
    async fn start_spokes(&mut self, client: &mut Client) -> Result<()> {
        let Arguments { clusters: count, kubeconfigs, .. } = &self.arguments;
        let has_joined = |name: &str| self.folder.has_joined(name);
        let wanted = clusters::wanted(&self.news.status, has_joined, *count, kubeconfigs)?;
        let Some(wanted) = wanted else { return Ok(()) };
        let is_first = self.clusters.is_empty() && self.spokes.is_empty();
        if is_first && count.is_some() && wanted.values().any(|start| start.is_declared) {
            self.show.tell("--clusters is ignored because the source declares its own clusters")?;
        }
        let missing: BTreeMap<String, Start> =
            wanted.into_iter().filter(|(name, _)| !self.clusters.contains(name)).collect();
        for (name, start) in missing {
            // Start at most one spoke per kubeconfig; with --dir, an earlier run may have used other clusters.
            if !kubeconfigs.is_empty() && self.clusters.len() == kubeconfigs.len() {
                break;
            }
            let needs_token = self.has_moved || !self.folder.has_joined(&name);
            let token = if needs_token { Some(join_token(client, &name, &start).await?) } else { None };
            let spoke = start_spoke(&self.folder, &name, &start, token)?;
            self.spokes.push(spoke);
            self.show.event(&Event::new(Kind::ClusterStarted, time::now_unix_millis()).of_cluster(&name))?;
            self.clusters.insert(name);
        }
        Ok(())
    }

    fn reasons(&self) -> Vec<Reason> {
        match &self.news.error {
            Some(error) => vec![Reason { cluster: None, message: error.clone() }],
            None => settled::missing(&self.news.status, &self.clusters, self.begun_unix_millis),
        }
    }

    /// Adds the spoke's last logged error to each disconnected cluster, because a temporary log is about to be deleted.
    fn with_last_words(&self, mut reasons: Vec<Reason>) -> Vec<Reason> {
        let is_connected =
            |name: &str| self.news.status.clusters.iter().any(|cluster| cluster.cluster == name && cluster.connected);
        for reason in &mut reasons {
            let name = reason.cluster.as_deref().filter(|name| !is_connected(name));
            if let Some(error) = name.and_then(|name| last_words(&self.folder.log(name))) {
                reason.message.push_str(&format!("; last error in the spoke's log: {error}"));
            }
        }
        reasons
    }

    fn note_settled(&mut self, has_settled: bool) -> Result<()> {
        if has_settled != self.has_settled {
            let kind = if has_settled { Kind::Settled } else { Kind::Unsettled };
            self.has_settled = has_settled;
            self.show.event(&Event::new(kind, time::now_unix_millis()))?;
        }
        Ok(())
    }

    /// Stops the spokes, then the hub, and reports the outcome.
    pub async fn end(mut self, outcome: &Result<Outcome>, hurry: impl Future<Output = ()>) -> Result<ExitCode> {
        let groups = vec![std::mem::take(&mut self.spokes), std::mem::take(&mut self.hubs)];
        child::end(groups, hurry).await;
        let ended = Event::new(Kind::Ended, time::now_unix_millis());
        let code = match outcome {
            Ok(Outcome::Interrupted) if self.arguments.until_settled.is_some() => {
                self.show.event(&ended.saying("interrupted before the fleet settled"))?;
                ExitCode::FAILURE
            }
            Ok(Outcome::Interrupted) => {
                self.show.event(&ended)?;
                ExitCode::SUCCESS
            }
            Ok(Outcome::Settled) => {
                self.show.event(&ended.saying("settled"))?;
                ExitCode::SUCCESS
            }
            Ok(Outcome::NotSettled(reasons)) => {
                self.tell_reasons(reasons)?;
                self.show.event(&ended.saying("not settled in time"))?;
                ExitCode::FAILURE
            }
            Err(error) => {
                self.show.event(&ended.saying(error.to_string().lines().next().unwrap_or_default()))?;
                ExitCode::FAILURE
            }
        };
        let is_kept = !self.folder.is_temporary();
        let folder = self.folder.path().to_path_buf();
        self.folder.close()?;
        if is_kept {
            output::tell(&format!("The fleet has stopped. Restart it with --dir {}.", output::shell_word(&folder)));
        }
        Ok(code)
    }

    fn tell_reasons(&mut self, reasons: &[Reason]) -> Result<()> {
        for reason in reasons {
            let event = Event::new(Kind::Unsettled, time::now_unix_millis()).saying(&reason.message);
            self.show.event(&Event { cluster: reason.cluster.clone(), ..event })?;
        }
        output::tell("drover: the fleet has not settled in time:");
        for reason in reasons {
            output::tell(&format!("  {reason}"));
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
async fn join_token(client: &mut Client, name: &str, start: &Start) -> Result<String> {
    let (key, value) = clusters::LOCAL_LABEL;
    let token = CreateJoinToken {
        labels: if start.is_declared { BTreeMap::new() } else { [(key.to_owned(), value.to_owned())].into() },
        names: vec![name.to_owned()],
        uses: 1,
        ttl_secs: TOKEN_TTL.as_secs(),
    };
    Ok(client.execute(Verb::CreateJoinToken(token), "drover up").await?.token)
}

fn start_spoke(folder: &Folder, name: &str, start: &Start, token: Option<String>) -> Result<Child> {
    let mut command = Command::new(Program::Spoke.path()?);
    command.arg("--dir").arg(folder.spoke(name)).args(["--cluster", name, &die_with_us()]);
    match &start.kubeconfig {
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
    if let Some(token) = token {
        // Passed in the environment, because every local process can read command-line arguments.
        command.env("DROVER_TOKEN", token);
    }
    Child::start(name, command, &folder.log(name), false)
}

/// Publishes the hub's status to `sender`, reconnecting until the task is aborted.
async fn follow(mut client: Client, sender: watch::Sender<News>) {
    loop {
        let error = match client.watch(&[], &[]).await {
            Ok(mut stream) => loop {
                match stream.next().await {
                    Some(Ok(answer)) => {
                        sender.send_replace(News { status: answer.into(), error: None });
                    }
                    Some(Err(status)) => break format!("the hub closed the status stream: {}", status.message()),
                    None => break "the hub closed the status stream".to_owned(),
                }
            },
            Err(error) => error.to_string(),
        };
        sender.send_modify(|news| news.error = Some(error));
        tokio::time::sleep(WATCH_PAUSE).await;
    }
}

/// The flag that makes a child exit with this process. The pid lets the child detect that it was already orphaned.
pub(super) fn die_with_us() -> String {
    format!("--die-with-parent={}", std::process::id())
}
