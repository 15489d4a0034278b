//! Plays good and bad releases of a whole application, which has several bundles and real servers.
//!
//! An application is data: see [`definition`]. Each release gets its own copy, and all copies share one hub. A release
//! passes if it satisfies the [`judge`], and the application has recorded every request that it accepted.

mod client;
mod definition;
mod images;
mod instance;
mod judge;
mod network_policy;
mod observer;
mod play;
mod timeline;

use std::io::{self, Write as _};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use libtest_mimic::{Arguments, Trial};
use parking_lot::{Condvar, Mutex};

use crate::cluster::Cluster;
use crate::scenarios::{Needs, Scenario};
use crate::site::Site;
use definition::{Application, Release};
use observer::Observer;
use play::Play;

/// About a quarter of the defaults, and of a five-minute soak.
const TIMERS: Timers = Timers { crash_grace_secs: 30, soak_secs: 60 };
const DEADLINE_SECS: u64 = 240;
/// With these, the quick releases end soon after the other scenarios.
const QUICK_TIMERS: Timers = Timers { crash_grace_secs: 15, soak_secs: 30 };

/// Both suit two cores. An installation starts many Pods, and a release mostly waits.
const PARALLEL_RELEASES: usize = 12;
const PARALLEL_INSTALLATIONS: usize = 3;

/// The application whose quick releases are scenarios.
const QUICK_APPLICATION: &str = "store";

#[derive(Clone, Copy)]
struct Timers {
    crash_grace_secs: u64,
    soak_secs: u64,
}

/// The state that the releases of one application share.
struct Suite {
    application: Application,
    observer: Observer,
    timers: Timers,
    installations: Mutex<usize>,
    installation_ended: Condvar,
}

impl Suite {
    fn load(name: &str, timers: Timers) -> Result<Arc<Self>> {
        Ok(Arc::new(Self {
            application: Application::load(name)?,
            observer: Observer::default(),
            timers,
            installations: Mutex::new(0),
            installation_ended: Condvar::new(),
        }))
    }

    fn test_name(&self, release: &Release) -> String {
        format!("{}-{}", self.application.name, release.name)
    }

    fn with_installation_slot(&self, install: impl FnOnce() -> Result<()>) -> Result<()> {
        let mut running = self.installations.lock();
        self.installation_ended.wait_while(&mut running, |running| *running >= PARALLEL_INSTALLATIONS);
        *running += 1;
        drop(running);
        let result = install();
        *self.installations.lock() -= 1;
        self.installation_ended.notify_one();
        result
    }

    fn play_and_remove(&self, site: &Site, release: &Release) -> Result<()> {
        let name = self.test_name(release);
        let mut play = Play::new(self, site, &name, release)?;
        let result = play.run();
        result.and(play.instance.remove().context("clean-up"))
    }
}

/// Downloads the application's programs. The node has no route out, so this runs before it starts.
pub(crate) fn install(name: &str) -> Result<()> {
    images::runtime_layer(&Application::load(name)?).map(drop)
}

/// Call it before the scenarios start, because it takes many times longer beside them.
pub(crate) fn push_quick_images(cluster: &Cluster) -> Result<()> {
    images::push(cluster, &Application::load(QUICK_APPLICATION)?)
}

pub(crate) fn quick_scenarios() -> Result<Vec<Scenario>> {
    let suite = Suite::load(QUICK_APPLICATION, QUICK_TIMERS)?;
    let scenario = |release: Release| {
        let suite = Arc::clone(&suite);
        Scenario::new(&suite.test_name(&release), Needs::OwnNode, move |bundle| {
            Play::new(&suite, bundle.site, bundle.name, &release)?.run()
        })
    };
    Ok(suite.application.releases()?.into_iter().filter(|release| release.quick).map(scenario).collect())
}

/// The filter may list several parts of names, separated by commas.
pub(crate) fn run(mut arguments: Arguments, name: &str) -> Result<ExitCode> {
    let suite = Suite::load(name, TIMERS)?;
    let filter = arguments.filter.take().unwrap_or_default();
    let mut releases = suite.application.releases()?;
    releases.retain(|release| filter.split(',').any(|part| suite.test_name(release).contains(part)));
    ensure!(!releases.is_empty(), "no release of {name} matches {filter:?}");
    if arguments.list {
        let names = releases.iter().map(|release| Trial::test(suite.test_name(release), || Ok(())));
        return Ok(libtest_mimic::run(&arguments, names.collect()).exit_code());
    }
    arguments.test_threads.get_or_insert(PARALLEL_RELEASES);

    let cluster = Cluster::from_environment()?;
    ensure!(cluster.node_address.is_some(), "an application needs the test node");
    images::push(&cluster, &suite.application)?;
    let site = Arc::new(Site::start(cluster, None)?);
    let trial = |release: Release| {
        let suite = Arc::clone(&suite);
        let site = Arc::clone(&site);
        Trial::test(suite.test_name(&release), move || {
            suite.play_and_remove(&site, &release).map_err(|error| format!("{error:#}").into())
        })
    };
    let conclusion = libtest_mimic::run(&arguments, releases.into_iter().map(trial).collect());
    writeln!(io::stdout(), "timelines, and logs of Drover: {}", site.save_logs()?.display())?;
    writeln!(io::stdout(), "{name}: {} passed, {} failed", conclusion.num_passed, conclusion.num_failed)?;
    Ok(conclusion.exit_code())
}
