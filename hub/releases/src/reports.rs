//! Records what spokes and metric gates report.

use crate::facts::{Application, Clusters, Flag, Metrics, Verdict};

/// Records the verdict on what the clusters were last told to run.
pub fn verdict(app: &mut Application, clusters: &Clusters, verdict: Verdict) {
    let own = &mut app.deployments;
    let clusters = clusters & own.runs.all();
    own.verdict.assign(verdict, &clusters);
    match verdict {
        Verdict::Failing => own.flags.add(Flag::Broken, &clusters),
        Verdict::Passing => own.flags.remove(&Flag::Broken, &clusters),
        Verdict::Starting | Verdict::NoEvidence | Verdict::Undone => {}
    }
}

/// Records the result of the clusters' metric queries. `None` means that they have no data.
pub fn metrics(app: &mut Application, clusters: &Clusters, metrics: Option<Metrics>) {
    let own = &mut app.deployments;
    match metrics {
        Some(metrics) => own.metrics.assign(metrics, &(clusters & own.runs.all())),
        None => own.metrics.clear(clusters),
    }
}

/// The clusters have run a hook of what they were last told to run.
pub fn hook(app: &mut Application, clusters: &Clusters) {
    for (version, own) in app.deployments.versions_of(clusters) {
        let Some(number) = version.release else { continue };
        let marks = app.releases.edit(number).marks.stages.iter_mut().enumerate();
        marks.for_each(|(stage, mark)| mark.has_run_hook |= !app.deployments.stage.get(&stage).is_disjoint(&own));
    }
}

/// The clusters run nothing any more, because they were reinstalled or have left.
pub fn emptied(app: &mut Application, clusters: &Clusters) {
    app.deployments.end_trials(clusters);
    app.deployments.worked.clear(clusters);
}
