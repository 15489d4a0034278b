//! Keeps the README's copy of the table current.

use super::*;

fn route_name(route: Route) -> &'static str {
    match route {
        Route::Wave => "wave",
        Route::Rollback => "rollback",
        Route::AtOnce => "no waves",
        Route::FirstInstall => "first install",
        Route::CatchUp => "catch-up",
        Route::Transfer => "transfer",
        Route::Handover => "hand-over",
        Route::Relabel => "relabel",
        Route::ClusterRemoval => "cluster removal",
        Route::Observe => "observe",
        Route::Prepull => "pre-pull",
        Route::EarlyTransfer => "early transfer",
        Route::EarlyHandover => "early hand-over",
        Route::FirstObserve => "first observe",
        Route::Recall => "recall",
        Route::HeadStart => "head start",
    }
}

fn row(reason: Reason, text: &str) -> String {
    let Rule { wave, deadline, passed_by } = reason.rule();
    let wave = match wave {
        WaveEffect::Waits => "waits",
        WaveEffect::WaitsUnlessRollback => "waits, unless it is a rollback",
        WaveEffect::WaitsUnlessOthersDo => "waits, unless it is a rollback or would hold other clusters",
        WaveEffect::WaitsBeyondBudget => "waits, beyond its failure budget",
        WaveEffect::Defers => "defers it",
        WaveEffect::LeavesOut => "leaves it out",
        WaveEffect::ByPolicy => "follows `offline`",
    };
    let deadline = if deadline == Deadline::Stops { "stops" } else { "runs" };
    let routes: Vec<&str> = passed_by.iter().copied().map(route_name).collect();
    let routes = if routes.is_empty() { "nothing".to_owned() } else { routes.join(", ") };
    format!("|{text} | {wave} | {deadline} | {routes} |\n")
}

#[test]
fn readme_has_the_decision_table() {
    let rows: String = Reason::ALL.iter().map(|(reason, text)| row(*reason, text)).collect();
    let page = include_str!("../../../README.md");
    assert!(page.contains(&format!("|---|\n{rows}\n")), "put these rows into hub/core/README.md:\n{rows}");
}
