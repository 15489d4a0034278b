//! Rule 10: a restore adopts, and asks.

use crate::facts::{Application, Clusters, ContentId, Rendering, Version};

/// Makes the releases so far history, so that Git's head becomes a new one.
pub fn end_history(app: &mut Application) {
    app.header_mut().first_release = app.releases.next_number();
}

/// Forgets what is known about the clusters, and lets those that are `running` something start afresh with it.
/// The `unconfirmed` ones wait until that is Git's head, or a person frees them.
pub fn adopt(
    app: &mut Application,
    clusters: &Clusters,
    (running, rendering): (&Clusters, &Rendering),
    unconfirmed: &Clusters,
) -> ContentId {
    let before = app.clone();
    app.deployments.end_trials(clusters);
    app.deployments.forget_history(clusters);
    app.deployments.unconfirmed.clear(clusters);
    app.deployments.unconfirmed.add((), unconfirmed);
    if running.is_empty() {
        return ContentId::default();
    }
    // Spokes report one by one, and share one content.
    let adopted = app.versions().find(|version| version.release.is_none() && version.content != ContentId::default());
    let content = adopted.map_or_else(|| app.add_content(), |version| version.content);
    let changed = app.render(content, running, rendering);
    app.note_values(&before, changed);
    app.deployments.start_trials(Version { release: None, content }, running);
    content
}
