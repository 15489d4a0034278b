//! Rules 1, 9 and 10: commits become releases, Git's head gives names and owners, and a restore adopts.

use std::rc::Rc;

use super::*;

impl Hub {
    /// Takes a new head, or the same head with a new renderer.
    pub fn push(&mut self, head: Rc<Commit>, renderer: Value) {
        self.head = Rc::clone(&head);
        self.renderer = renderer;
        for app in &mut self.apps {
            app.has_defect = false;
            app.proven = app.proven.iter().copied().filter(|(field, value)| app.is_released(*field, *value)).collect();
            app.declaration = Rc::new(Declaration { settings: Vec::new(), ..(*app.declaration).clone() });
        }
        for declaration in &head.applications {
            match (self.find(declaration), self.predecessor(declaration)) {
                (None, Some(id)) => self.apps[id].has_defect = true,
                _ => drop(self.declare(declaration)),
            }
        }
        for id in 0..self.apps.len() {
            if !self.apps[id].has_defect {
                self.clusters().for_each(|cluster| self.place(id, cluster));
                self.release(id);
            }
        }
        (0..self.apps.len()).for_each(|id| self.forget(id));
    }

    fn find(&self, declaration: &Declaration) -> Option<usize> {
        let is_replaced = |name: &String| declaration.replaces.contains(name) && self.follows(Rule::Renames);
        self.apps.iter().position(|app| app.declaration.name == declaration.name || is_replaced(&app.declaration.name))
    }

    /// An application that Git no longer names, and whose objects are under this new name.
    fn predecessor(&self, declaration: &Declaration) -> Option<usize> {
        self.apps.iter().position(|app| {
            let is_gone = self.head.applications.iter().all(|other| self.find(other) != Some(app.id));
            let had = |field| app.releases.last().is_some_and(|release| release.declaration.declares(field));
            is_gone && !app.has_defect && declaration.settings.iter().any(|setting| had(setting.field))
        })
    }

    fn declare(&mut self, declaration: &Rc<Declaration>) -> usize {
        let id = self.find(declaration).unwrap_or(self.apps.len());
        if id == self.apps.len() {
            self.apps.push(App { id, deployments: vec![Deployment::default(); self.sites.len()], ..App::default() });
        }
        self.apps[id].declaration = Rc::clone(declaration);
        id
    }

    /// A cluster that enters a stage is new there. The existing releases are rendered for it with today's labels.
    fn place(&mut self, id: usize, cluster: Cluster) {
        let app = &mut self.apps[id];
        let labels = &self.head.labels[cluster];
        let wave = app.declaration.waves.iter().find(|wave| matches(&wave.selector, labels));
        let stage = if labels.is_empty() { None } else { wave.map(|wave| wave.stage) };
        let old = &app.deployments[cluster];
        if old.stage != stage {
            let trial = old.trial.map(|trial| adopted(trial.version.content));
            app.deployments[cluster] =
                Deployment { stage, trial, is_unconfirmed: old.is_unconfirmed, ..Deployment::default() };
            for release in &mut app.releases {
                release.contents[cluster] = release.declaration.render(labels, self.renderer);
            }
        }
    }

    fn release(&mut self, id: usize) {
        let app = &self.apps[id];
        let render = |cluster: Cluster| match app.deployments[cluster].stage {
            Some(_) => app.declaration.render(&self.head.labels[cluster], self.renderer),
            None => Content::default(),
        };
        let contents: Vec<Content> = self.clusters().map(render).collect();
        let is_same = |newest: &Release| match self.follows(Rule::EveryChange) {
            true => newest.contents == contents,
            false => newest.declaration.settings == app.declaration.settings,
        };
        if app.live().next_back().is_some_and(|newest| is_same(newest) && self.is_on_branch(newest)) {
            return;
        }
        let waves = &app.declaration.waves;
        let release = Release {
            number: app.releases.len(),
            commit: self.head.number,
            declaration: Rc::clone(&app.declaration),
            contents,
            waves: vec![WaveMark::default(); waves.len()],
            stages: vec![StageMark::default(); waves.last().map_or(0, |wave| wave.stage + 1)],
            is_forgotten: false,
        };
        self.apps[id].releases.push(release);
    }

    pub(super) fn is_on_branch(&self, release: &Release) -> bool {
        release.commit == self.head.number || self.head.ancestors.contains(&release.commit)
    }

    /// The application's newest release up to this commit.
    pub(super) fn as_of<'a>(&self, app: &'a App, commit: usize) -> Option<&'a Release> {
        app.live().rfind(|release| self.is_on_branch(release) && release.commit <= commit)
    }

    /// Whether Git no longer has the release's commit, or has set one of its fields back to an earlier value.
    pub(super) fn is_reverted(&self, app: &App, release: &Release) -> bool {
        let newest = app.newest();
        let is_set_back = |cluster: Cluster| {
            changes(release.contents[cluster], newest.contents[cluster]).any(|field| {
                let value = newest.contents[cluster][field];
                app.kept().any(|earlier| earlier.number < release.number && earlier.contents[cluster][field] == value)
            })
        };
        !self.is_on_branch(release) && self.follows(Rule::ForcePushes)
            || self.follows(Rule::Reverts) && self.clusters().any(is_set_back)
    }

    /// An object that Git's head declares is not deleted if it has been in several applications.
    #[must_use]
    pub fn may_delete(&self, app: &App, field: Field) -> bool {
        let has_had = |app: &&App| app.kept().any(|release| release.declaration.declares(field));
        let is_declared = self.head.applications.iter().any(|declaration| declaration.declares(field));
        let is_own = app.declaration.declares(field) && self.apps.iter().filter(has_had).count() <= 1;
        is_own || !is_declared || !self.follows(Rule::Owners)
    }

    /// The cluster was reinstalled, and runs nothing.
    pub fn replace(&mut self, cluster: Cluster) {
        for app in &mut self.apps {
            app.deployments[cluster].trial = None;
            app.deployments[cluster].worked.clear();
        }
    }

    /// Turns a backup into a running hub. Each spoke reports its content, and the declaration that it came from.
    /// Returns the applications of those reports.
    pub fn restore(
        &mut self,
        head: Rc<Commit>,
        renderer: Value,
        reported: &[(Rc<Declaration>, Vec<Option<Content>>)],
    ) -> Vec<usize> {
        self.awaits_resume = true;
        self.apps.iter_mut().for_each(|app| app.first_release = app.releases.len());
        let mut ids = Vec::new();
        for (declaration, contents) in reported {
            let id = self.declare(declaration);
            ids.push(id);
            for (cluster, content) in contents.iter().enumerate() {
                let is_unconfirmed = self.follows(Rule::Restores) && self.sites[cluster].is_managed;
                let deployment = &mut self.apps[id].deployments[cluster];
                *deployment = Deployment { trial: content.map(adopted), is_unconfirmed, ..Deployment::default() };
            }
        }
        self.push(head, renderer);
        ids
    }

    pub(super) fn confirm_adopted(&mut self) {
        for app in self.apps.iter_mut().filter(|app| !app.has_defect) {
            for cluster in 0..self.sites.len() {
                if self.sites[cluster].is_online && app.deployments[cluster].content() == app.newest().contents[cluster]
                {
                    app.deployments[cluster].is_unconfirmed = false;
                }
            }
        }
    }
}

fn adopted(content: Content) -> Trial {
    Trial { version: Version { release: None, content }, ..Trial::default() }
}
