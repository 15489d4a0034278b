//! Words what other applications mean for a release in one cluster: who is a suspect for whose failure (rule 8).
//!
//! **Invariant:** a hold names another bundle and never quotes its report, because that bundle may be another team's.

use hub_core::state::Fleet;
use hub_delivery::facts::Status;
use hub_releases::facts::{Application, Cluster, Flag, Verdict, places};

use super::bundle_stage::BundleStage;
use super::context::Context;
use super::hold_kind::{Hold, HoldKind, hold};
use super::message::{Message, advice};

const EXCUSED: &str = "errors do not count against this release";

/// The hold of an updated cluster whose trial can neither pass nor fail, because of another application.
pub(super) fn finding_hold(context: &Context<'_>, stage: BundleStage<'_>, number: Cluster) -> Option<Hold> {
    let suspects = context.suspects(stage.app);
    let place = stage.place(number).filter(|place| suspects.undecided.contains(*place))?;
    let (name, cluster) = (stage.name, context.cluster_name(number)?);
    let see = |bundle: &str| advice("see ", format!("drover explain {cluster} {bundle}"), "");
    let (kind, other, message) = if !stage.app.deployments.flags.get(&Flag::Broken).contains(place) {
        let other = harmed(stage, number)?;
        let next_step = format!(". If this release is the cause, push a fix or run `drover rollback {name}`");
        let cause = Message::new(format!("bundle {other} is failing, and this release may be the cause"));
        (HoldKind::Neighbour, other, cause.advise(see(other)).continued(&next_step))
    } else {
        let mut others = stage.delivery.rules.applications.iter().filter(|other| can_break(other, stage.app));
        let rival = others.find(|other| places::find(&context.suspects(other).in_doubt, number).is_some())?;
        let other = bundle_in(stage, rival, number)?;
        if stage.app.header.needs.contains(&rival.id) && !is_passing(rival, number) {
            let cause = Message::new(format!("dependency {other} is not ready, so {EXCUSED}"));
            (HoldKind::Dependency, other, cause.advise(see(other)))
        } else {
            let cause = Message::new(format!("a recent change of bundle {other} may be the cause, so {EXCUSED}"));
            let next_step = ", then push a fix or run `drover rollback` for the bundle at fault";
            (HoldKind::Neighbour, other, cause.advise(see(other)).continued(next_step))
        }
    };
    Some(Hold { bundle: Some(other.to_owned()), ..hold(kind, None, message) })
}

/// A bundle that fails in the cluster, and that this application can have broken. A dependent goes first.
pub(super) fn harmed(stage: BundleStage<'_>, cluster: Cluster) -> Option<&str> {
    let exposed = stage.delivery.rules.applications.iter().filter(|other| can_break(stage.app, other));
    let broken = exposed.filter(|other| places::find(other.deployments.flags.get(&Flag::Broken), cluster).is_some());
    bundle_in(stage, broken.min_by_key(|other| !other.header.needs.contains(&stage.app.id))?, cluster)
}

fn can_break(app: &Application, other: &Application) -> bool {
    app.id != other.id && (app.header.declaration.watches_all || other.header.needs.contains(&app.id))
}

fn is_passing(app: &Application, cluster: Cluster) -> bool {
    places::find(app.deployments.verdict.get(&Verdict::Passing), cluster).is_some()
}

/// The bundle that speaks for another application in a cluster. One that does not work goes first.
fn bundle_in<'a>(stage: BundleStage<'a>, app: &Application, cluster: Cluster) -> Option<&'a str> {
    let passing = Status::Verdict(proto_model::verdict::Verdict::Passing);
    let members = stage.delivery.members(app.id);
    let running = members.filter_map(|(_, bundle)| Some((bundle.running(cluster)?.1.has(cluster, passing), bundle)));
    running.min_by_key(|(is_passing, _)| *is_passing).map(|(_, bundle)| bundle.spec.name.as_str())
}

/// Hides the bundles of other sources in a text about this bundle, for a team's receiver.
#[must_use]
pub fn without_other_sources(fleet: &Fleet, name: &str, text: String) -> String {
    let source = name.split('/').next();
    // One name can begin with another, and then sorts after it.
    let foreign = fleet.delivery().names.keys().rev().filter(|other| other.split('/').next() != source);
    foreign.fold(text, |text, other| if text.contains(other.as_str()) { text.replace(other, "<hidden>") } else { text })
}
