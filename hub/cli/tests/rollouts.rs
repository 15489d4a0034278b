//! What people are shown of rollouts, as text in `golden`. `UPDATE=1` writes what is found.

use crate::common;

use common::{HEAD, LOOK, NOW, OLD, golden};
use hub_cli::output::rollout;
use hub_cli::rollout::{history, show as rollouts};

#[test]
fn a_rollout_says_how_far_it_is_who_is_in_trouble_and_what_to_do() {
    let said = |why: &str| rollout::Said { who: "ada".into(), why: Some(why.into()) };
    let wave = |title: &str, state: &str, clusters, well| rollout::Wave {
        title: title.into(),
        state: state.into(),
        clusters,
        well,
        slots: 5,
        ..rollout::Wave::default()
    };
    let trouble = |cluster: &str, failed, message: &str| rollout::Trouble {
        cluster: cluster.into(),
        failed,
        message: message.into(),
        awaited: false,
    };
    let canary = rollout::Wave { approved: Some(said("looks good")), ..wave("canary", "done", 2, 2) };
    let troubles = vec![
        trouble("edge-07", true, "Degraded: Deployment.apps shop/web has 0 of 2 replicas"),
        rollout::Trouble { awaited: true, ..trouble("edge-11", false, "its spoke is not heard") },
        trouble("edge-03", false, "Applying"),
    ];
    let night =
        rollout::Wave { under_way: 1, failed: 1, silent: 4, shut: 37, troubles, ..wave("night", "under way", 58, 17) };
    let one = rollout::Rollout {
        bundle: "main/storefront".into(),
        number: 7,
        release: "ab".repeat(32),
        commit: Some(HEAD.into()),
        state: "running".into(),
        clusters: 70,
        well: 19,
        waves: vec![canary, night, wave("rest", "later", 10, 0)],
        next: true,
        ..rollout::Rollout::default()
    };
    let soaks = rollout::Wave { soaks_secs: 125, ..wave("canary", "soaks", 1, 1) };
    let asks = rollout::Wave { ..wave("canary", "approval", 1, 0) };
    let others = [
        rollout::Rollout { state: "done".into(), continues: true, next: false, ..one.clone() },
        rollout::Rollout { state: "failed".into(), failed_wave: Some("night".into()), next: false, ..one.clone() },
        rollout::Rollout { state: "paused".into(), said: Some(said("coffee")), waves: vec![soaks], ..one.clone() },
        rollout::Rollout {
            state: "aborted".into(),
            said: Some(said("ugly")),
            pinned: Some("cd".repeat(32)),
            pinned_by: Some(said("ugly")),
            impaired: true,
            waves: vec![asks],
            ..one.clone()
        },
    ];
    let all: Vec<rollout::Rollout> = std::iter::once(one).chain(others).collect();
    let mut text = rollouts::list_table(&all).text(LOOK);
    all.iter().for_each(|one| text += &format!("--\n{}", rollouts::text(one, LOOK)));
    let past = |number, state: &str, said| rollout::Past {
        number,
        release: "ab".repeat(32),
        commit: Some(OLD.into()),
        state: state.into(),
        said,
        moved: 12,
        began_unix_millis: NOW - 3_600_000 * number,
        ..rollout::Past::default()
    };
    let failed = rollout::Past { failed: vec![trouble("edge-07", true, "Degraded")], ..past(2, "failed", None) };
    let history = [past(3, "aborted", Some(said("ugly"))), failed, past(1, "done", None)];
    text += &format!("--\n{}", history::table(&history, LOOK).text(LOOK));
    golden("rollout.txt", &text);
}
