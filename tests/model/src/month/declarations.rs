//! Turns a month's repository into the model's declarations, and its bad tags into flaws.

use std::rc::Rc;

use tests_months::CLUSTERS;
use tests_months::git::{App, EXTRAS, Env, Quality, Revision, Scope, Tag, Tree};
use tests_months::setup::{self, DEADLINE_MILLIS, Layout, SOAK_MILLIS, Setup};

use crate::terms::{Amount, Declaration, Dependency, Field, Label, Offline, OnFailure, Setting, Stage, Value, Wave};
use crate::world::{Effect, Flaw};

// Labels 0 to 2 are the environments, 10 and up name a cluster, and 20 and up a site.
const LAB: Label = 3;
const CANARY: Label = 4;
const EU: Label = 5;
pub(super) const US: Label = 6;
const FIRST_NAME: Label = 10;
const FIRST_SITE: Label = 20;

// Fields 0 to 3 are the manifest and the variable of `web`, and then of `db`.
const CONFIG_MAP: Field = 4;
const ASSETS: Field = 5;

#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub setup: Setup,
    /// Three clusters and two waves: a canary and the rest, or staging and production.
    pub is_small: bool,
    pub variation: Option<Variation>,
}

/// A setting that the months' setups do not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Variation {
    /// The hub remembers only two releases, so that a month makes it forget some.
    ShortMemory,
    /// A cluster that connects again gains or loses an obstacle.
    Obstacles,
    /// Percentages for `take` and `maxConcurrent`, and a number for `failureBudget`.
    OtherAmounts,
    OnFailure(OnFailure),
    Offline(Offline),
}

impl Variation {
    pub const ALL: [Self; 7] = [
        Self::ShortMemory,
        Self::Obstacles,
        Self::OtherAmounts,
        Self::OnFailure(OnFailure::RollBackBeforeHooks),
        Self::OnFailure(OnFailure::Continue),
        Self::Offline(Offline::Wait),
        Self::Offline(Offline::Fail),
    ];

    fn apply(self, wave: &mut Wave) {
        match self {
            Self::ShortMemory | Self::Obstacles => {}
            Self::OtherAmounts => {
                wave.take = wave.take.and(Some(Amount::percent(70)));
                wave.max_concurrent = Some(Amount::percent(70));
                wave.budget = Amount::count(1);
            }
            Self::OnFailure(on_failure) => wave.on_failure = on_failure,
            Self::Offline(offline) => wave.offline = offline,
        }
    }
}

fn manifest(app: App) -> Field {
    2 * app as Field
}

fn value(tag: Tag) -> Value {
    Value::try_from(tag.commit + 1).unwrap_or(Value::MAX)
}

pub(super) fn selector(scope: Scope) -> Vec<Label> {
    match scope {
        Scope::Fleet => Vec::new(),
        Scope::Env(env) => vec![env as Label],
        Scope::Region(region) => vec![if region == "us" { US } else { EU }],
        Scope::Cluster(name) => {
            (FIRST_NAME..).zip(CLUSTERS).filter(|(_, other)| *other == name).map(|(label, _)| label).collect()
        }
    }
}

pub(super) fn labels(tree: &Tree) -> Vec<Vec<Label>> {
    let of = |name: &'static str| {
        let Some(labels) = tree.clusters.get(name) else { return Vec::new() };
        let mut all =
            [Scope::Env(labels.env), Scope::Region(labels.region), Scope::Cluster(name)].map(selector).concat();
        all.push(FIRST_SITE + 2 * labels.env as Label + Label::from(labels.region == "us"));
        all.extend((labels.env != Env::Prod).then_some(LAB));
        all.extend(labels.is_canary.then_some(CANARY));
        all
    };
    CLUSTERS.map(of).to_vec()
}

impl Shape {
    pub(super) fn has_cluster(self, name: &str) -> bool {
        let first = if self.setup.web == Layout::Stages { "stg" } else { "store1" };
        !self.is_small || [first, "store2", "store3"].contains(&name)
    }

    fn is_joint(self) -> bool {
        self.setup.is_one_application && self.setup.db.is_some()
    }

    /// The position of the bundle's application.
    pub(super) fn position(self, app: App) -> Option<usize> {
        let position = if self.is_joint() { 0 } else { app as usize };
        self.setup.apps().contains(&app).then_some(position)
    }

    pub(super) fn stage(self, app: App, env: Env) -> Stage {
        self.setup.bundle(app, env).stage.map_or(0, |env| (env as Stage).saturating_sub(usize::from(self.is_small)))
    }

    pub(super) fn applications(self, tree: &Tree, has_added_replaces: bool) -> Vec<Option<Rc<Declaration>>> {
        let mut web = self.declaration(tree, App::Web);
        web.replaces = tree.names(self.setup.bundle(App::Web, Env::Prod));
        web.name = web.replaces.pop().unwrap_or_default();
        if tree.is_folder_renamed && !has_added_replaces {
            web.replaces.clear();
        }
        let assets = Setting { field: ASSETS, value: 1, selector: Vec::new() };
        let mut second = None;
        if self.is_joint() {
            web.settings.extend(self.declaration(tree, App::Db).settings);
        } else if self.setup.db.is_some() {
            web.dependencies.extend(self.dependency());
            second = Some(self.declaration(tree, App::Db));
        } else if tree.is_split {
            second = Some(Declaration {
                name: EXTRAS.into(),
                settings: vec![assets],
                waves: web.waves.clone(),
                ..Declaration::default()
            });
        } else if self.setup.has_assets {
            web.settings.push(assets);
        }
        vec![Some(Rc::new(web)), second.map(Rc::new)]
    }

    fn dependency(self) -> Option<Dependency> {
        let kind = self.setup.dependency?;
        Some(Dependency {
            name: App::Db.name().into(),
            selector: if self.setup.depends_only_in_eu && self.setup.is_linked() { vec![EU] } else { Vec::new() },
            until_current: kind != setup::Dependency::UntilInstalled,
            sites: if kind == setup::Dependency::SameSite {
                (FIRST_SITE..FIRST_SITE + 6).collect()
            } else {
                Vec::new()
            },
        })
    }

    fn declaration(self, tree: &Tree, app: App) -> Declaration {
        let content = tree.content(app);
        let setting = |field, tag, scope| Setting { field, value: value(tag), selector: selector(scope) };
        let mut settings = vec![setting(manifest(app), content.manifest, Scope::Fleet)];
        settings.push(setting(manifest(app) + 1, content.default, Scope::Fleet));
        settings.extend(content.values.iter().map(|(scope, tag)| setting(manifest(app) + 1, *tag, *scope)));
        settings.extend(content.has_config_map.then(|| setting(CONFIG_MAP, Tag::default(), Scope::Fleet)));
        let mut waves = self.waves(tree, app);
        if let Some(variation) = self.variation {
            waves.iter_mut().for_each(|wave| variation.apply(wave));
        }
        if self.is_small {
            let unused = if self.setup.web == Layout::Stages { ["dev", "canary"] } else { ["lab"; 2] };
            waves.retain(|wave| !unused.contains(&wave.name));
        }
        Declaration {
            name: app.name().into(),
            settings,
            waves,
            watches_all: self.setup.watches_all,
            ..Declaration::default()
        }
    }

    fn waves(self, tree: &Tree, app: App) -> Vec<Wave> {
        let setup = self.setup;
        let has_stages = setup.bundle(app, Env::Prod).stage.is_some();
        let grace_secs = (DEADLINE_MILLIS / 1_000) as u32;
        if tree.is_all_at_once && !has_stages {
            return vec![Wave { name: "all", grace_secs, ..Wave::default() }];
        }
        let wave = |name, env: Env, selector: &[Label]| {
            let reverts_at_site = setup.reverts_at_site && (env == Env::Prod || !has_stages);
            Wave {
                name,
                stage: self.stage(app, env),
                selector: selector.iter().copied().chain(has_stages.then_some(env as Label)).collect(),
                soak_secs: Some((SOAK_MILLIS / 1_000) as u32),
                grace_secs,
                max_concurrent: setup.updates_one_at_a_time.then_some(Amount::count(1)),
                budget: Amount::percent(if reverts_at_site { 50 } else { 0 }),
                has_metric_gate: setup.has_metric_gates,
                has_windows: setup.has_windows && env == Env::Prod,
                on_failure: if setup.rolls_back { OnFailure::RollBack } else { OnFailure::Pause },
                reverts_at_site,
                ..Wave::default()
            }
        };
        let people = if setup.needs_two_people { 2 } else { 1 };
        let mut waves = match has_stages {
            true => vec![wave("dev", Env::Dev, &[]), wave("staging", Env::Staging, &[])],
            false => vec![wave("lab", Env::Dev, &[LAB])],
        };
        waves.push(Wave {
            take: setup.takes_canary.then_some(Amount::count(1)),
            cover: if setup.takes_canary && setup.covers_regions { vec![EU, US] } else { Vec::new() },
            approvals: people * usize::from(setup.approves_canary),
            ..wave("canary", Env::Prod, if setup.takes_canary { &[] } else { &[CANARY] })
        });
        let rest =
            |name, selector| Wave { soak_secs: Some(0), has_metric_gate: false, ..wave(name, Env::Prod, selector) };
        let approvals = people * usize::from(setup.approves_rest || tree.has_added_approval);
        if setup.groups_by_region {
            waves.extend([Wave { approvals, ..rest("rest eu", &[EU]) }, rest("rest us", &[US])]);
        } else {
            waves.push(Wave { approvals, ..rest("rest", &[]) });
        }
        waves
    }

    pub(super) fn flaws(self, tree: &Tree) -> Vec<Flaw> {
        let mut flaws = Vec::new();
        for app in self.setup.apps().iter().copied() {
            let content = tree.content(app);
            let variables = content.values.values().chain([&content.default]).map(|tag| (manifest(app) + 1, *tag));
            for (field, tag) in variables.chain([(manifest(app), content.manifest)]) {
                let revision = Revision { manifest: tag, ..Revision::default() };
                let mut add = |effect, hits: &dyn Fn(&'static str) -> bool| {
                    let clusters: Vec<usize> = (0..CLUSTERS.len()).filter(|cluster| hits(CLUSTERS[*cluster])).collect();
                    if !clusters.is_empty() {
                        flaws.push(Flaw { field, value: value(tag), effect, clusters, after_secs: 0, cure: None });
                    }
                };
                add(Effect::Slow, &|_| tag.quality == Quality::Slow);
                add(Effect::CutsOff, &|name| revision.cuts_off(name));
                add(Effect::Breaks(manifest(app)), &|name| !revision.is_healthy_in(name) && !revision.cuts_off(name));
                add(Effect::Breaks(manifest(App::Web)), &|name| {
                    app == App::Db && self.setup.takes_web_down(revision, name)
                });
            }
        }
        flaws
    }
}
