//! A fleet that follows the commits of a case: the hub's planner and guard, and spokes that do what they are told
//! unless the case says otherwise. What people would see of it comes out as text.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::Arc;

use anyhow::{Context, ensure};
use hub_core::desired::{ClusterFacts, publish};
use hub_core::leader::proposals::Waiting;
use hub_core::planner::facts::Shelf;
use hub_core::planner::guard::{self, Facts, Identities};
use hub_core::planner::{self, Around, Maintenance};
use hub_core::source::catalog::Guard;
use hub_core::state::Fleet;
use hub_core::state::command::{Act, Command, Deed, Pair, Token};
use hub_core::status::{self, BundleView, Connection, Defect, Memory};
use hub_render::worktree::{Offline, SOURCE};
use proto_model::variant::Dependency;
use proto_model::{Digest, Health, ObjectProblem, Report, Sync};

use crate::case::{Commit, Word};
use crate::print;

/// When everything begins, milliseconds since 1970.
pub(crate) const NOW: u64 = 1_700_000_000_000;

/// A hub without a disk, and its spokes.
pub(crate) struct Follower {
    pub(crate) fleet: Fleet,
    pub(crate) waiting: Waiting,
    pub(crate) desk: Desk,
    /// Whether clusters follow as policies say.
    pub(crate) is_paced: bool,
    /// What went by since the beginning, in milliseconds.
    pub(crate) passed_millis: u64,
    /// When the present leader began, likewise.
    pub(crate) led_since_millis: u64,
    /// Whether the clocks of the hub's replicas differ, so that nobody knows the time.
    pub(crate) clocks_differ: bool,
    pub(crate) maintenance: Arc<Maintenance>,
    /// What people saw last.
    pub(crate) shown: Vec<String>,
    acts: u64,
}

/// What a spoke says of a pair; `None`: of whatever it runs.
pub(crate) type Said = (Option<Pair>, Word);

/// What a replica remembers beside Fleet.
#[derive(Default)]
pub(crate) struct Desk {
    shelf: Shelf,
    pub(crate) silent: BTreeSet<String>,
    /// Clusters whose spokes refuse what they are sent, and why.
    pub(crate) refused: BTreeMap<String, String>,
    /// Whether silence may be the hub's own fault.
    pub(crate) is_impaired: bool,
    /// What spokes say instead of that all is well, by cluster and bundle, of what they run or of anything.
    pub(crate) said: BTreeMap<(String, String), Vec<Said>>,
    /// What the leader sees beside the log.
    pub(crate) around: Around,
    reports: BTreeMap<(String, String), Arc<Report>>,
    defects: BTreeMap<Digest, BTreeMap<String, Defect>>,
}

impl Facts for Desk {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        self.shelf.identities(pair)
    }
    fn depends_on(&self, variant: &Digest) -> Option<Vec<Dependency>> {
        self.shelf.depends_on(variant)
    }
    fn said(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.report(cluster, bundle)
    }
}

impl Memory for Desk {
    fn connection(&self, cluster: &str) -> Option<Connection> {
        let connected = !self.silent.contains(cluster);
        let nack = self.refused.get(cluster).cloned();
        Some(Connection { connected, nack, seen_unix_millis: NOW, ..Connection::default() })
    }
    fn report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.reports.get(&(cluster.to_owned(), bundle.to_owned())).cloned()
    }
    fn fetched_unix_millis(&self, _: &str) -> Option<u64> {
        Some(NOW)
    }
    fn since_unix_millis(&self, _: &str, _: &str) -> Option<u64> {
        Some(NOW)
    }
    fn around(&self) -> Around {
        self.around.clone()
    }
    fn defects(&self, body: &Digest) -> BTreeMap<String, Defect> {
        self.defects.get(body).cloned().unwrap_or_default()
    }
}

impl Follower {
    pub(crate) fn new(is_paced: bool) -> Self {
        let mut waiting = Waiting::new();
        waiting.push(Command::Source {
            source: SOURCE.into(),
            url: "/repository".into(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        });
        waiting.push(Command::Token(Token {
            id: "token".into(),
            secret: Digest::default(),
            names: vec!["*".into()],
            labels: BTreeMap::new(),
            uses: 1_000,
            expires_unix_millis: u64::MAX,
        }));
        Self {
            fleet: Fleet::new("h"),
            waiting,
            desk: Desk::default(),
            is_paced,
            passed_millis: 0,
            led_since_millis: 0,
            clocks_differ: false,
            maintenance: Arc::default(),
            shown: Vec::new(),
            acts: 0,
        }
    }

    /// Takes a commit, lets everything happen that follows, and appends what there is to see.
    ///
    /// # Errors
    /// The hub would have made a wrong move, or the case speaks of what is not there.
    pub(crate) fn follow(&mut self, id: &str, commit: &Commit, tree: &Offline, out: &mut String) -> anyhow::Result<()> {
        if !self.is_paced {
            self.desk.silent.clone_from(&commit.silent);
            let said = commit.said.iter().map(|(key, word)| (key.clone(), vec![(None, word.clone())]));
            self.desk.said = said.collect();
        }
        let clusters = &tree.catalog().clusters;
        let declared = clusters.iter().map(|(name, item)| (name.clone(), item.labels.clone())).collect();
        self.run()?;
        while let Some(declare) = publish::declare(&self.fleet, SOURCE, &declared) {
            self.waiting.push(declare);
            self.run()?;
        }
        let fresh = self.fleet.clusters.iter().filter(|(_, known)| known.key.is_none());
        let names: Vec<String> = fresh.map(|(name, _)| name.clone()).collect();
        for cluster in names {
            let key = Digest::of(cluster.as_bytes());
            self.waiting.push(Command::Enrol { cluster, token: "token".into(), key });
        }
        self.run()?;
        self.maintenance = Arc::new(planner::maintenance(&self.fleet, [tree.catalog()]));
        let head = self.head(id, tree)?;
        if self.is_paced {
            self.expect(commit, &head);
        }
        for command in publish::publish(&self.fleet, &head) {
            self.waiting.push(command);
        }
        self.settle()?;
        for bundle in &commit.approved {
            self.approve(bundle)?;
            self.settle()?;
        }
        // Writing to a text has no way to fail.
        let _ = print::defects(tree, out);
        if self.is_paced {
            return self.steps(&commit.steps, out);
        }
        let _ = self.print(out);
        Ok(())
    }

    /// What the commit asks for, with the numbers that Fleet gave the clusters.
    fn head(&mut self, commit: &str, tree: &Offline) -> anyhow::Result<publish::Head> {
        let mut bundles = BTreeMap::new();
        for (name, goal) in &tree.goals().bundles {
            // What names no policy moves at once, so that a case shows what it is about.
            let policy = Some(&goal.policy).filter(|policy| self.is_paced || !policy.has_built_in_waves()).cloned();
            let (path, guard) = (goal.path.clone(), goal.guard.clone());
            let mut wanted = publish::Wanted { path, guard, policy, goal: Vec::new() };
            for (content, numbers) in &goal.pairs {
                let rendered = tree.rendered(name, &content.variant);
                let meta = rendered.with_context(|| format!("{name} is not rendered"))?.meta.clone();
                self.desk.shelf.add_variant(content.variant, meta);
                let pair = Pair { variant: content.variant, variables: content.variables.digest() };
                self.desk.shelf.add_variables(pair.variables, Arc::new(content.variables.clone()));
                let there = tree.clusters().iter().filter(|one| numbers.contains(one.number));
                let known = there.filter_map(|one| self.fleet.clusters.get(&one.name));
                wanted.goal.push((pair, known.map(|known| known.number).collect()));
            }
            bundles.insert(name.clone(), wanted);
        }
        let defects = Digest::of(commit.as_bytes());
        let held: BTreeMap<String, Defect> = tree
            .goals()
            .held
            .iter()
            .map(|(name, why)| (name.clone(), Defect { message: why.clone(), since_unix_millis: Some(NOW) }))
            .collect();
        let names = held.keys().chain(tree.goals().awaited.keys()).cloned().collect();
        self.desk.defects.insert(defects, held);
        let numbered = |one: &ClusterFacts| {
            Some(ClusterFacts { number: self.fleet.clusters.get(&one.name)?.number, ..one.clone() })
        };
        let clusters: Vec<_> = tree.clusters().iter().filter_map(numbered).collect();
        Ok(publish::Head {
            source: SOURCE.into(),
            commit: commit.into(),
            catalog: defects,
            defects,
            bundles,
            held: names,
            gap: tree.goals().gap(tree.catalog(), &clusters),
        })
    }

    /// Everything that waits goes into the log.
    fn run(&mut self) -> anyhow::Result<()> {
        self.look_around();
        while let Some(next) = self.waiting.next(&self.fleet, &self.desk, &Guard::default(), self.now()) {
            ensure!(next.complaints.is_empty(), "wrong moves: {:?}", next.complaints);
            self.fleet.apply(&next.entry)?;
        }
        Ok(())
    }

    /// The same, and spokes do and say what they are to, until nobody has news.
    pub(crate) fn settle(&mut self) -> anyhow::Result<()> {
        loop {
            self.run()?;
            self.hear();
            if self.waiting.is_empty() {
                return Ok(());
            }
            let before = self.fleet.revision;
            self.run()?;
            if self.fleet.revision == before {
                return Ok(());
            }
        }
    }

    fn hear(&mut self) {
        for (cluster, known) in &self.fleet.clusters {
            let is_served = known.quarantine.is_none() && !known.revoked;
            if !is_served || self.desk.silent.contains(cluster) || self.desk.refused.contains_key(cluster) {
                continue;
            }
            for (name, bundle) in &self.fleet.bundles {
                let assigned = self.fleet.assigned(bundle, known.number);
                if assigned.is_none() && !bundle.removing.contains(known.number) {
                    continue;
                }
                let key = (cluster.clone(), name.clone());
                let said = self.desk.said.get(&key).filter(|_| assigned.is_some());
                let said = said.and_then(|said| said.iter().rev().find(|(on, _)| on.is_none() || *on == assigned));
                let report = report(name, known.generation, assigned, said.map(|(_, word)| word));
                self.desk.reports.insert(key, Arc::new(report.clone()));
                self.waiting.report(cluster.clone(), known.session_id(), report);
            }
        }
    }

    pub(crate) fn approve(&mut self, bundle: &str) -> anyhow::Result<()> {
        let known = self.fleet.bundles.get(bundle).with_context(|| format!("no bundle {bundle}"))?;
        let shown = guard::held_digest(&guard::held(&self.fleet, known));
        self.operate(Deed::ApproveDeletions { bundle: bundle.into(), shown })
    }

    /// An operator's word goes into the log with the next entry.
    pub(crate) fn operate(&mut self, deed: Deed) -> anyhow::Result<()> {
        self.acts += 1;
        let request = format!("request-{}", self.acts);
        ensure!(self.waiting.operate(Act { request, who: "ann".into(), why: "meant".into(), deed }), "no room");
        Ok(())
    }

    fn print(&self, out: &mut String) -> std::fmt::Result {
        for cluster in status::clusters(&self.fleet, &self.desk, &[], &[]) {
            write!(out, "in {}", cluster.cluster)?;
            match &cluster.hold {
                Some(hold) => writeln!(out, ", held ({}): {}", hold.kind.as_str(), hold.message)?,
                None => writeln!(out)?,
            }
            for bundle in &cluster.bundles {
                print_bundle(bundle, out)?;
            }
        }
        writeln!(out)
    }
}

fn print_bundle(bundle: &BundleView, out: &mut String) -> std::fmt::Result {
    let commit = bundle.commit.as_deref().unwrap_or("none");
    let goal = if bundle.is_at_goal { "" } else { ", not at its goal" };
    writeln!(out, "  {} of {commit}: {}, {}{goal}", bundle.bundle, bundle.sync, bundle.health)?;
    let Some(hold) = &bundle.hold else { return Ok(()) };
    writeln!(out, "    held ({}): {}", hold.kind.as_str(), hold.message)?;
    for object in &hold.objects {
        writeln!(out, "    would go: {object}")?;
    }
    Ok(())
}

fn report(bundle: &str, generation: u64, assigned: Option<Pair>, said: Option<&Word>) -> Report {
    let (sync, health) = match (assigned, said) {
        (None, _) => (Sync::Removing, Health::Unknown),
        (Some(_), None) => (Sync::Applied, Health::Healthy),
        (Some(_), Some(word)) => (word.sync, word.health),
    };
    let problem = |word: &Word| ObjectProblem {
        object: None,
        is_final: word.sync == Sync::Failed,
        message: word.message.clone(),
    };
    Report {
        bundle: bundle.into(),
        generation,
        variant: assigned.map(|pair| pair.variant),
        variables: assigned.map(|pair| pair.variables).unwrap_or_default(),
        sync,
        health,
        drifted: false,
        suspended: false,
        installed: assigned.is_some(),
        objects: u64::from(assigned.is_some()),
        problems: said.map(problem).into_iter().collect(),
        problems_more: 0,
        since_unix_millis: NOW,
    }
}
