//! Rewords the hub's command results and audit entries for human-readable output.
//!
//! The hub cannot change this text, because it is part of its replicated state (see `stored_text` in `hub-core`). JSON
//! and YAML output keep the original.

/// Stored phrases and their replacements, applied in order. Each phrase contains a space, so none can match a name.
const PHRASES: &[(&str, &str)] = &[
    (
        "; nobody else is given the new content, and what is under way is ended",
        ". Clusters that are already updating will finish; no others will start.",
    ),
    (": ended where it was", ": aborted; clusters keep the release that they have"),
    (": goes on with what was aborted", ": restarted the aborted rollout"),
    (": goes on without soak, windows", ": expedited; ignoring soak times, maintenance windows"),
    (": will go on without soak, windows", ": expedited; will ignore soak times, maintenance windows"),
    (": goes on", ": resumed"),
    ("do not count any more", "no longer count against the failure budget"),
    ("silence counts for what it is, also where", "clusters that stop reporting count as offline, even if"),
    (": waits anew for", ": set a new deadline for"),
    ("what Git wants is tried again", "retrying the release in Git"),
    ("once those that go back are there", "once the rollback has finished"),
    ("goes back to release", "is rolling back to release"),
    ("and stays there until", "and stays pinned there until"),
    ("no longer held at", "no longer pinned to"),
    ("may go back to", "is approved to rewind to"),
    ("may join anew", "can rejoin"),
    ("make it a token", "create a token"),
    ("its stream ends now", "disconnecting its spoke"),
    ("leaves the fleet since", "has been leaving the fleet since"),
    ("leaves the fleet:", "is leaving the fleet:"),
    ("the marks are taken off", "Drover's labels and annotations are removed from"),
    ("lets them go", "allows"),
    ("lets it go", "approves it"),
    ("shows how far it is", "shows the progress"),
    ("nothing of it is changed, drift neither", "no updates and no drift correction"),
    ("ends it before", "ends it early"),
    ("the hub goes on, and moves clusters to what Git says", "the hub has resumed deploying from Git"),
    ("not said yet what it holds", "not reported its state yet"),
    ("not said yet what they hold", "not reported their state yet"),
    ("let the hub go on after its recovery", "resumed the hub after recovery"),
];

#[must_use]
pub fn reword(stored: &str) -> String {
    PHRASES.iter().fold(stored.to_owned(), |text, (phrase, plain)| text.replace(phrase, plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewords_stored_results_and_keeps_their_data() {
        for (stored, plain) in [
            (
                "main/web: paused; nobody else is given the new content, and what is under way is ended",
                "main/web: paused. Clusters that are already updating will finish; no others will start.",
            ),
            ("main/web: goes on", "main/web: resumed"),
            ("main/web: goes on with what was aborted", "main/web: restarted the aborted rollout"),
            ("main/web: waits anew for 2 clusters", "main/web: set a new deadline for 2 clusters"),
            ("main/web: approved wave 1", "main/web: approved wave 1"),
        ] {
            assert_eq!(reword(stored), plain);
        }
    }
}
