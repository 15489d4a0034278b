//! Tests the list of commits between two heads.

use crate::common::Repo;

async fn between(repo: &Repo, old: Option<&str>, new: &str, max: usize) -> (Vec<String>, bool) {
    let found = hub_git::pushed(repo.path(), old, new, max).await.unwrap_or_default();
    (found.commits.into_iter().map(|commit| commit.id).collect(), found.is_complete)
}

#[tokio::test]
async fn lists_merged_branches_and_marks_gaps() {
    let repo = Repo::new();
    let (fork, old, next) = (repo.commit("a", "1"), repo.commit("a", "2"), repo.commit("a", "3"));
    assert_eq!(between(&repo, Some(&fork), &next, 9).await, (vec![next.clone(), old.clone()], true));
    assert_eq!(between(&repo, Some(&fork), &next, 1).await, (vec![next.clone()], false));
    assert_eq!(between(&repo, None, &next, 9).await, (vec![next.clone()], false));
    assert_eq!(between(&repo, Some(&next), &old, 9).await, (vec![old.clone()], false), "a reset");

    repo.git(&["checkout", "-b", "side", &fork]);
    let side = repo.commit("b", "1");
    assert_eq!(between(&repo, Some(&next), &side, 9).await, (vec![side.clone()], false), "a force-push");
    repo.git(&["checkout", "main"]);
    repo.git(&["merge", "--no-edit", "side"]);
    let merge = repo.head();
    assert_eq!(between(&repo, Some(&next), &merge, 9).await, (vec![merge.clone(), side.clone()], true));
    assert_eq!(between(&repo, Some(&next), &merge, 1).await, (vec![merge.clone()], true), "it stands for its branch");
    assert_eq!(between(&repo, Some(&side), &merge, 9).await, (vec![merge.clone(), next, old], true), "a pull");
}
