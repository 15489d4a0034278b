//! Benchmarks a hub that follows many team repositories over HTTP, of which a tenth never answer.

use std::fmt::Write as _;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hub_core::limits::SOURCES_MAX;
use tests_tools::fleet::Repo;
use tests_wire::git_http::GitServer;
use tests_wire::hub::{Hub, config_map};
use tests_wire::{procfs, webhook};

use crate::clients::{Clients, Options};
use crate::figure::Figure;
use crate::stats::Times;
use crate::{folder, show};

const PUSH_RATIO_MAX: f64 = 1.5;
const IDLE_RATIO_MAX: f64 = 1.2;
const UNREACHABLE_EVERY: usize = 10;
const TIMEOUT: Duration = Duration::from_secs(900);
/// Longer than the hub's least interval between two webhook fetches.
const BETWEEN_PUSHES: Duration = Duration::from_millis(1_500);
const CLUSTER: &str = "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: cluster-00000}\n";

struct Costs {
    count: usize,
    push: Times,
    idle_millicores: f64,
    resident_kib: f64,
}

pub(crate) fn run(rounds: usize, idle: Duration) -> Result<()> {
    let (_temp_dir, dir) = folder()?;
    let repos = (0..SOURCES_MAX).map(|number| create(&dir, number)).collect::<Result<Vec<Repo>>>()?;
    let server = GitServer::start(dir.join("git"))?;
    (0..SOURCES_MAX).filter(|number| is_unreachable(*number)).for_each(|number| server.silence(&name(number)));
    let measure = |count: usize| measure(&dir, &server, &repos[..count], rounds, idle);
    let (one, some, all) = (measure(1)?, measure(SOURCES_MAX / 10)?, measure(SOURCES_MAX)?);
    let each = |costs: &Costs, of: fn(&Costs) -> f64| (of(costs) - of(&one)) / (costs.count - one.count) as f64;
    let compare = |measurement: &str, unit: &str, of: fn(&Costs) -> f64| {
        let (all, some) = (each(&all, of), each(&some, of));
        let figure = Figure::new(format!("{measurement} for each repository"), format!("{all:.0} {unit}"));
        figure.against(format!("{some:.0} {unit} among 100"), all / some).target(IDLE_RATIO_MAX).record();
    };
    Figure::of_times("A webhook, until a cluster has the commit", &all.push, &one.push, "with one repository")
        .target(PUSH_RATIO_MAX)
        .record();
    compare("The hub's idle CPU", "µCPU", |costs| costs.idle_millicores * 1_000.0);
    compare("The hub's memory", "KiB", |costs| costs.resident_kib);
    Ok(())
}

fn name(number: usize) -> String {
    format!("team-{number:04}")
}

fn is_unreachable(number: usize) -> bool {
    number % UNREACHABLE_EVERY == UNREACHABLE_EVERY - 1
}

/// A team's repository with one bundle, and its credentials with a webhook secret of its own.
fn create(dir: &Path, number: usize) -> Result<Repo> {
    let name = name(number);
    let secret = dir.join("credentials").join(&name).join("webhook");
    fs::create_dir_all(secret.parent().context("no parent")?)?;
    fs::write(&secret, &name)?;
    fs::set_permissions(&secret, Permissions::from_mode(0o600))?;
    let repo = Repo::new(dir.join("git").join(&name))?;
    let spec = format!("{{path: app, namespace: {name}, targets: [{{selector: {{}}}}]}}");
    let bundle = format!("apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: app}}\nspec: {spec}\n");
    repo.write("drover.yaml", &bundle)?;
    repo.write("app/app.yaml", &config_map(&name, "first"))?;
    repo.commit("initial commit")?;
    Ok(repo)
}

fn declarations(server: &GitServer, count: usize) -> Result<String> {
    let mut text = CLUSTER.to_owned();
    for name in (0..count).map(name) {
        let may = format!("{{clusters: {{selector: {{}}}}, namespaces: [{name}]}}");
        let spec = format!("{{url: \"{}\", credentials: {name}, may: {may}}}", server.url(&name));
        write!(text, "---\napiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {{name: {name}}}\nspec: {spec}\n")?;
    }
    Ok(text)
}

fn measure(dir: &Path, server: &GitServer, repos: &[Repo], rounds: usize, idle: Duration) -> Result<Costs> {
    let (count, credentials, started) = (repos.len(), dir.join("credentials"), Instant::now());
    let credentials = credentials.to_str().context("the path is not UTF-8")?;
    let args = ["--hooks", "127.0.0.1:0", "--credentials-dir", credentials];
    let hub = Hub::start_with_args(&[("drover.yaml", &declarations(server, count)?)], &args)?;
    let token = hub.fleet.drover(&["cluster", "join-token", "--cluster", "cluster-00000"])?;
    let mut client = Clients::start(hub.fleet.dir(), &token, Options::new(1))?;
    for number in (1..count).filter(|number| !is_unreachable(*number)) {
        client.wait_holding(&name(number), "first", TIMEOUT)?;
    }
    let loaded = started.elapsed();

    let (team, repo, mut push) = (name(0), &repos[0], Times::default());
    // The first round is not measured: it waits for the hub to load this source.
    for round in 0..=rounds {
        sleep(BETWEEN_PUSHES);
        let (value, body) = (format!("{count}-{round}"), webhook::push_payload(&server.url(&team), "main"));
        repo.write("app/app.yaml", &config_map(&team, &value))?;
        repo.commit(&value)?;
        let (mut stream, pushed) = (webhook::connect(webhook::address(&hub, "hooks")?)?, Instant::now());
        let response =
            webhook::post(&mut stream, "/hooks/github", &webhook::signed_headers(&team, "push", &body), &body)?;
        ensure!(round == 0 || response.1["sources"][0] == *team, "the webhook has missed: {}", response.1);
        client.wait_holding(&team, &value, TIMEOUT)?;
        if round > 0 {
            push.push(pushed.elapsed());
        }
    }

    let cpu = || procfs::cpu_time(hub.pid()?).map(|time| time.own + time.children);
    let before = cpu()?;
    sleep(idle);
    let idle_millicores = (cpu()? - before).div_duration_f64(idle) * 1_000.0;
    let resident_kib = procfs::rss_bytes(hub.pid()?)? as f64 / 1_024.0;
    show(&[
        (&format!("{count} repositories: the first load"), format!("{loaded:.1?}")),
        ("  push to assigned", push.to_string()),
        ("  idle hub", format!("{idle_millicores:.1} mCPU, {:.0} MiB", resident_kib / 1_024.0)),
    ]);
    Ok(Costs { count, push, idle_millicores, resident_kib })
}
