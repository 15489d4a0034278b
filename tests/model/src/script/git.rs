//! The lines of a case that change Git.

use std::rc::Rc;
use std::str::FromStr;

use super::Outcome;
use crate::terms::{
    Amount, Cluster, Declaration, Dependency, Field, Label, Offline, OnFailure, RENDERING, Setting, Value, Wave,
};
use crate::world::{Effect, Flaw, World};

const GRACE_SECS: u32 = 30;

#[derive(Clone, Default)]
struct Tree {
    labels: Vec<Vec<Label>>,
    apps: Vec<Declaration>,
}

#[derive(Default)]
pub(super) struct Git {
    tree: Tree,
    /// Each commit with its number, and the tree before it.
    commits: Vec<(String, usize, Tree)>,
    pushed: Tree,
    label_names: Vec<String>,
    field_names: Vec<String>,
    /// Every name that an application has had.
    app_names: Vec<(String, usize)>,
}

pub(super) fn number<T: FromStr>(text: &str) -> Outcome<T> {
    text.parse().map_err(|_| format!("{text} is not a number"))
}

fn amount(text: &str) -> Outcome<Amount> {
    text.strip_suffix('%')
        .map_or_else(|| number(text).map(Amount::count), |percent| number(percent).map(Amount::percent))
}

fn intern(names: &mut Vec<String>, name: &str) -> usize {
    names.iter().position(|other| other == name).unwrap_or_else(|| {
        names.push(name.into());
        names.len() - 1
    })
}

impl Git {
    pub(super) fn new(clusters: usize) -> Self {
        Self { tree: Tree { labels: vec![Vec::new(); clusters], apps: Vec::new() }, ..Self::default() }
    }

    pub(super) fn app(&self, name: &str) -> Outcome<usize> {
        self.app_names
            .iter()
            .find(|(other, _)| other == name)
            .map(|(_, id)| *id)
            .ok_or(format!("no application {name}"))
    }

    pub(super) fn commit(&self, name: &str) -> Outcome<usize> {
        self.commits.iter().find(|commit| commit.0 == name).map(|commit| commit.1).ok_or(format!("no commit {name}"))
    }

    pub(super) fn field(&self, name: &str) -> Outcome<Field> {
        self.field_names.iter().position(|other| other == name).ok_or(format!("no object {name}"))
    }

    pub(super) fn selector(&mut self, names: &str) -> Vec<Label> {
        let names = names.split(',').filter(|name| !name.is_empty());
        names.map(|name| Label::try_from(intern(&mut self.label_names, name)).unwrap_or(Label::MAX)).collect()
    }

    pub(super) fn clusters(&self, name: &str) -> Outcome<Vec<Cluster>> {
        let has = |cluster: &Cluster| {
            self.tree.labels[*cluster].iter().any(|label| self.label_names[usize::from(*label)] == name)
        };
        let clusters: Vec<Cluster> = (0..self.tree.labels.len()).filter(has).collect();
        if clusters.is_empty() { Err(format!("no cluster has the label {name}")) } else { Ok(clusters) }
    }

    /// Only `start`, `commit`, `revert`, `force-push` and `render` push. The other lines prepare the next commit.
    pub(super) fn run(&mut self, world: &mut World, words: &[&str]) -> Outcome {
        match *words {
            [kind @ ("cluster" | "observer"), name, ref labels @ ..] => {
                let cluster = world.cluster_names.iter().position(|other| other == name).unwrap_or_default();
                self.tree.labels[cluster] = self.selector(&format!("all,{name},{}", labels.join(",")));
                world.places[cluster].is_observing = kind == "observer";
            }
            ["start"] => {
                self.push(world, "first", world.branch());
                world.ship(|_| true);
            }
            ["commit", name, ref edits @ ..] => {
                edits.iter().try_for_each(|edit| self.edit(world, edit))?;
                self.push(world, name, world.branch());
            }
            ["revert", reverted, "as", name] => {
                self.revert(reverted)?;
                self.push(world, name, world.branch());
            }
            ["force-push", name] => {
                self.tree = self.commits.last().ok_or("no commit")?.2.clone();
                let mut ancestors = world.branch();
                ancestors.pop();
                self.push(world, name, ancestors);
            }
            ["render", name] => {
                self.commits.push((name.into(), world.next_commit(), self.pushed.clone()));
                world.change_rendering();
            }
            _ => self.declare(words)?,
        }
        Ok(())
    }

    fn declare(&mut self, words: &[&str]) -> Outcome {
        match *words {
            ["app", name, ref objects @ ..] => {
                let fields = objects.iter().map(|object| intern(&mut self.field_names, object));
                let settings = fields.map(|field| Setting { field, value: 1, selector: Vec::new() }).collect();
                let waves = self.tree.apps.first().map(|app| app.waves.clone()).unwrap_or_default();
                self.app_names.push((name.into(), self.tree.apps.len()));
                self.tree.apps.push(Declaration { name: name.into(), settings, waves, ..Declaration::default() });
                return if self.field_names.len() <= RENDERING { Ok(()) } else { Err("too many objects".into()) };
            }
            ["waves", name, ref rest @ ..] => {
                let waves = self.waves(&rest.join(" "))?;
                let apps = self.tree.apps.iter_mut().filter(|app| name == "all" || app.name == name);
                apps.for_each(|app| app.waves.clone_from(&waves));
            }
            ["needs", name, other, ref options @ ..] => {
                let sites = options.iter().find_map(|option| option.strip_prefix("sites=")).unwrap_or_default();
                let sites = self.selector(sites);
                let dependency = Dependency {
                    name: other.into(),
                    until_current: options.contains(&"current"),
                    sites,
                    selector: Vec::new(),
                };
                self.declaration(name)?.dependencies = vec![dependency];
            }
            ["watch", name] => self.declaration(name)?.watches_all = true,
            ["rename", old, new, ref replaces @ ..] => {
                self.app_names.push((new.into(), self.app(old)?));
                let declaration = self.declaration(old)?;
                declaration.name = new.into();
                declaration.replaces = replaces.iter().map(|name| (*name).into()).collect();
            }
            ["move", object, name] => {
                let field = self.field(object)?;
                let all = self
                    .tree
                    .apps
                    .iter_mut()
                    .flat_map(|app| app.settings.extract_if(.., |setting| setting.field == field));
                let settings: Vec<Setting> = all.collect();
                if name != "nobody" {
                    self.declaration(name)?.settings.extend(settings);
                }
            }
            _ => return Err("unknown line".into()),
        }
        Ok(())
    }

    fn declaration(&mut self, name: &str) -> Outcome<&mut Declaration> {
        let id = self.app(name)?;
        Ok(&mut self.tree.apps[id])
    }

    /// `>>` separates stages, and `>` waves.
    fn waves(&mut self, text: &str) -> Outcome<Vec<Wave>> {
        let mut waves = Vec::new();
        for (stage, text) in text.split(">>").enumerate() {
            for text in text.split('>') {
                let mut words = text.split_whitespace();
                let name = words.next().ok_or("a wave needs a name")?.to_owned().leak();
                let mut wave = Wave { name, stage, grace_secs: GRACE_SECS, ..Wave::default() };
                for word in words {
                    match word.split_once('=').unwrap_or((word, "1")) {
                        ("select", labels) => wave.selector = self.selector(labels),
                        ("cover", labels) => wave.cover = self.selector(labels),
                        ("take", count) => wave.take = Some(amount(count)?),
                        ("approval", count) => wave.approvals = number(count)?,
                        ("soak", secs) => wave.soak_secs = Some(number(secs)?),
                        ("max", count) => wave.max_concurrent = Some(amount(count)?),
                        ("budget", count) => wave.budget = amount(count)?,
                        ("gate", _) => wave.has_metric_gate = true,
                        ("window", _) => wave.has_windows = true,
                        ("rollback", "before-hooks") => wave.on_failure = OnFailure::RollBackBeforeHooks,
                        ("rollback", _) => wave.on_failure = OnFailure::RollBack,
                        ("continue", _) => wave.on_failure = OnFailure::Continue,
                        ("offline", "wait") => wave.offline = Offline::Wait,
                        ("offline", "fail") => wave.offline = Offline::Fail,
                        ("reverts", _) => wave.reverts_at_site = true,
                        _ => return Err(format!("unknown setting {word}")),
                    }
                }
                waves.push(wave);
            }
        }
        Ok(waves)
    }

    /// `OBJECT[@LABEL][=FLAW]` gives the object a new value.
    fn edit(&mut self, world: &mut World, text: &str) -> Outcome {
        let (place, flaw) = text.split_once('=').unwrap_or((text, ""));
        let (object, label) = place.split_once('@').unwrap_or((place, ""));
        let field = self.field(object)?;
        let value = Value::try_from(world.next_commit() + 1).unwrap_or(Value::MAX);
        let selector = self.selector(label);
        let app = self.tree.apps.iter_mut().find(|app| app.declares(field)).ok_or("no application has the object")?;
        app.settings.retain(|setting| setting.field != field || setting.selector != selector);
        app.settings.push(Setting { field, value, selector });
        app.settings.sort_by_key(|setting| setting.selector.len());
        for flaw in flaw.split('&').filter(|flaw| !flaw.is_empty()) {
            world.flaws.push(self.flaw(field, value, flaw)?);
        }
        Ok(())
    }

    /// `KIND[:LABEL][+SECS][?OBJECT]`.
    fn flaw(&self, field: Field, value: Value, text: &str) -> Outcome<Flaw> {
        let (text, cure) = text.split_once('?').map_or((text, None), |(text, object)| (text, Some(object)));
        let (text, secs) = text.split_once('+').unwrap_or((text, "0"));
        let (kind, label) = text.split_once(':').unwrap_or((text, ""));
        let effect = match kind.split_once('/').unwrap_or((kind, "")) {
            ("bad", _) => Effect::Breaks(field),
            ("breaks", victim) => Effect::Breaks(self.field(victim)?),
            ("slow", _) => Effect::Slow,
            ("cuts", _) => Effect::CutsOff,
            _ => return Err(format!("unknown flaw {kind}")),
        };
        let clusters = if label.is_empty() { (0..self.tree.labels.len()).collect() } else { self.clusters(label)? };
        let cure = cure.map(|object| self.field(object)).transpose()?.map(|field| (field, value));
        Ok(Flaw { field, value, effect, clusters, after_secs: number(secs)?, cure })
    }

    /// Puts back the settings that the commit replaced, in the objects that it changed.
    fn revert(&mut self, name: &str) -> Outcome {
        let position = self.commits.iter().position(|commit| commit.0 == name).ok_or("no such commit")?;
        let before = &self.commits[position].2;
        let after = self.commits.get(position + 1).map_or(&self.pushed, |commit| &commit.2);
        for ((app, before), after) in self.tree.apps.iter_mut().zip(&before.apps).zip(&after.apps) {
            let added = || after.settings.iter().filter(|setting| !before.settings.contains(setting));
            app.settings
                .retain(|setting| !added().any(|new| new.field == setting.field && new.selector == setting.selector));
            app.settings.extend(before.settings.iter().filter(|setting| !after.settings.contains(setting)).cloned());
            app.settings.sort_by_key(|setting| setting.selector.len());
        }
        Ok(())
    }

    fn push(&mut self, world: &mut World, name: &str, ancestors: Vec<usize>) {
        self.commits.push((name.into(), world.next_commit(), std::mem::replace(&mut self.pushed, self.tree.clone())));
        for (place, labels) in world.places.iter_mut().zip(&self.tree.labels) {
            place.has_joined = !labels.is_empty();
        }
        let applications: Vec<_> =
            self.tree.apps.iter().map(|app| (!app.settings.is_empty()).then(|| Rc::new(app.clone()))).collect();
        world.push(ancestors, self.tree.labels.clone(), &applications);
    }
}
