//! Compares contents of many cells with plain tables. The model's fleets are too small to split a node of the tree.

use super::*;

const CLUSTERS: u32 = 3_000;

/// For each cluster, its values of a shared, a regional and a unique field. 0 is absent.
type Table = Vec<[Value; 3]>;

fn cells(table: &Table, scope: &Clusters) -> Cells {
    let mut cells = Cells::new();
    for cluster in scope {
        for (field, value) in (0..).zip(table[cluster as usize]).filter(|(_, value)| *value != 0) {
            cells.entry((field, value)).or_default().insert(cluster);
        }
    }
    cells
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
        let id = contents.derive(history[history.len() - 1].0, &scope, &cells(&table, &scope));
        history.push((id, table.clone()));
    }
    (contents, history)
}

#[test]
fn contents_differ_where_their_tables_do() {
    let (contents, history) = history();
    let all: Clusters = (0..CLUSTERS).collect();
    for (from, before) in &history {
        for (to, after) in &history {
            let same = all.iter().filter(|cluster| before[*cluster as usize] == after[*cluster as usize]);
            assert_eq!(contents.alike(*from, *to, all.clone()), same.collect::<Clusters>());
            let regional = all.iter().filter(|cluster| before[*cluster as usize][1] != after[*cluster as usize][1]);
            assert_eq!(contents.changes(*from, *to).remove(&1).unwrap_or_default(), regional.collect::<Clusters>());
        }
    }
}

#[test]
fn rows_rebuild_the_contents() {
    let (contents, _) = history();
    let mut replica = Contents::default();
    contents.rows_since(&Contents::default()).for_each(|row| replica.store(&row));
    assert_eq!(replica, contents);
}

#[test]
fn unchanged_rendering_makes_no_content() {
    let (mut contents, history) = history();
    let (id, table) = &history[history.len() - 1];
    let all: Clusters = (0..CLUSTERS).collect();
    assert_eq!(contents.derive(*id, &all, &cells(table, &all)), *id);
}
