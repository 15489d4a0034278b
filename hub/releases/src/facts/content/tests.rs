//! Compares contents of many cells with plain tables. The model's fleets are too small to split a node of the tree.

use super::*;

const CLUSTERS: u32 = 3_000;

/// For each cluster, its values of a shared, a regional and a unique field. 0 is absent.
type Table = Vec<[Value; 3]>;

fn cells(table: &Table, scope: &Clusters) -> Cells {
    let mut cells: BTreeMap<Cell, Clusters> = BTreeMap::new();
    for cluster in scope {
        for (field, value) in (0..).zip(table[cluster as usize]).filter(|(_, value)| *value != 0) {
            cells.entry((field, value)).or_default().insert(cluster);
        }
    }
    cells.into_iter().map(|(cell, clusters)| (cell, clusters.into())).collect()
}

fn known(cells: Cells) -> Rendering {
    Rendering { cells, ..Rendering::default() }
}

fn history() -> (Contents, Vec<(ContentId, Table)>) {
    let mut contents = Contents::default();
    let mut table = vec![[0; 3]; CLUSTERS as usize];
    let mut history = vec![(ContentId::default(), table.clone())];
    for (round, step) in (1..).zip([1, 997, 2, 61, 1, 7, 1_500, 3, 211]) {
        let scope: Clusters = (round..CLUSTERS).step_by(step).collect();
        for cluster in &scope {
            let round = u64::from(round);
            let number = u64::from(cluster);
            table[cluster as usize] = match round % 4 {
                0 => [0; 3],
                _ => [round / 3 + 1, (number + round) % 5, (number + 1) * (round % 2 + 1)],
            };
        }
        let id = contents.copy(history[history.len() - 1].0);
        contents.rewrite(id, &scope, &known(cells(&table, &scope)));
        history.push((id, table.clone()));
    }
    (contents, history)
}

fn check(contents: &Contents, history: &[(ContentId, Table)]) {
    let all: Clusters = (0..CLUSTERS).collect();
    for (from, before) in history {
        assert_eq!(contents.extract(*from, &all), cells(before, &all));
        assert_eq!(contents.cells(*from).len(), cells(before, &all).len(), "a cell has no cluster");
        for (to, after) in history {
            let same = all.iter().filter(|cluster| before[*cluster as usize] == after[*cluster as usize]);
            assert_eq!(contents.alike(*from, *to, all.clone()), same.collect::<Clusters>());
            let regional = all.iter().filter(|cluster| before[*cluster as usize][1] != after[*cluster as usize][1]);
            assert_eq!(contents.changes(*from, *to).remove(&1).unwrap_or_default(), regional.collect::<Clusters>());
        }
    }
}

#[test]
fn contents_differ_where_their_tables_do() {
    let (contents, history) = history();
    check(&contents, &history);
}

#[test]
fn clusters_change_in_all_contents_at_once_and_rows_follow() {
    let (mut contents, mut history) = history();
    let mut replica = Contents::default();
    for (round, step) in (1..).zip([1_499, 2, 1]) {
        let scope: Clusters = (0..CLUSTERS).step_by(step).collect();
        for (number, (_, table)) in (0..).zip(&mut history).skip(1) {
            scope
                .iter()
                .for_each(|cluster| table[cluster as usize] = [number % 3, (u64::from(cluster) + round) % 4, 0]);
        }
        let renderings = history.iter().skip(1).map(|(id, table)| (*id, known(cells(table, &scope))));
        contents.rewrite_all(&scope, &renderings.collect());
        history.remove(2);
        contents.retain(&history.iter().map(|(id, _)| *id).collect());
        check(&contents, &history);
        replica.store(&contents.row_since(&replica));
        assert_eq!(replica, contents);
    }
}

#[test]
fn new_cluster_changes_no_cell_that_it_shares() {
    let rendering = |clusters: &Clusters, odd: Value| {
        let shared = Shared::from(clusters.clone());
        known((0..100).map(|field| ((field, if field == 0 { odd } else { 1 }), shared.clone())).collect())
    };
    let mut contents = Contents::default();
    let id = contents.copy(ContentId::default());
    let (old, new) = (Clusters::from_iter(0..10), Clusters::from([10]));
    contents.rewrite(id, &old, &rendering(&old, 1));
    assert_eq!(contents.rewrite_all(&new, &[(id, rendering(&new, 2))].into()), [(0, 1), (0, 2)]);
    assert_eq!(contents.holders(id, 0, Some(1), &(&old | &new)), old);
    assert_eq!(contents.holders(id, 1, Some(1), &(&old | &new)), old | new);
}

#[test]
fn unchanged_rendering_changes_no_cell() {
    let (mut contents, history) = history();
    let (id, table) = &history[history.len() - 1];
    let all: Clusters = (0..CLUSTERS).collect();
    assert_eq!(contents.rewrite(*id, &all, &known(cells(table, &all))), []);
}

#[test]
fn unknown_content_is_like_no_other_and_has_no_change() {
    let (mut contents, history) = history();
    let (id, _) = history[history.len() - 1];
    let (copy, scope) = (contents.copy(id), Clusters::from_iter(0..100));
    contents.rewrite(copy, &scope, &Rendering { unknown: scope.clone(), ..Rendering::default() });
    assert_eq!(contents.alike(id, copy, (0..CLUSTERS).collect()), (100..CLUSTERS).collect());
    assert!(contents.changes(id, copy).values().all(Clusters::is_empty));
    assert!(contents.holders(copy, 0, None, &scope).is_empty());
}

#[test]
fn fields_that_a_rendering_leaves_out_stay() {
    let (mut contents, history) = history();
    let (id, table) = &history[history.len() - 1];
    let all: Clusters = (0..CLUSTERS).collect();
    let mut cells = cells(table, &all);
    cells.retain(|(field, _), _| *field != 2);
    assert_eq!(
        contents.rewrite(
            *id,
            &all,
            &Rendering { cells, unchanged: Vec::from_iter(Some(2..=2)), ..Rendering::default() }
        ),
        []
    );
}
