//! Detects cycles in `dependsOn`. Runs in linear time, because a repository may have thousands of bundles and
//! dependencies.

use std::collections::{BTreeMap, VecDeque};

use super::spec::BundleSpec;
use super::{Declared, full_name};

/// In a strongly connected component up to this size, each bundle is shown a cycle through itself. In a larger one, all
/// are shown the same cycle.
const OWN_CYCLE_MAX: usize = 50;
/// The maximum number of bundles that a message names.
const NAMED_MAX: usize = 12;

/// Maps each bundle that is part of a dependency cycle to a description of such a cycle.
pub(super) fn find_cycles(bundles: &BTreeMap<String, Declared<BundleSpec>>) -> BTreeMap<String, String> {
    let graph = Graph::of(bundles);
    let mut found = BTreeMap::new();
    for component in graph.cyclic_components() {
        let shared = (component.len() > OWN_CYCLE_MAX)
            .then(|| component.first().and_then(|node| graph.shortest_cycle(*node)))
            .flatten();
        for node in component {
            let cycle = shared.clone().or_else(|| graph.shortest_cycle(node));
            found.extend(cycle.map(|cycle| (graph.name(node).to_owned(), cycle)));
        }
    }
    found
}

/// The dependency graph, with bundles identified by index.
struct Graph<'a> {
    names: Vec<&'a str>,
    edges: Vec<Vec<usize>>,
}

impl<'a> Graph<'a> {
    fn of(bundles: &'a BTreeMap<String, Declared<BundleSpec>>) -> Self {
        let numbers: BTreeMap<&str, usize> = bundles.keys().map(String::as_str).zip(0..).collect();
        let edges = bundles.values().map(|item| {
            let on = item.spec.depends_on.iter().map(|on| full_name(&item.source, &on.bundle));
            on.filter_map(|on| numbers.get(&*on).copied()).collect()
        });
        Self { names: bundles.keys().map(String::as_str).collect(), edges: edges.collect() }
    }

    fn name(&self, node: usize) -> &'a str {
        self.names.get(node).copied().unwrap_or_default()
    }

    fn dependencies(&self, node: usize) -> &[usize] {
        self.edges.get(node).map_or(&[], Vec::as_slice)
    }

    /// The strongly connected components that contain a cycle (Kosaraju's algorithm, without recursion).
    fn cyclic_components(&self) -> Vec<Vec<usize>> {
        let mut dependents = vec![Vec::new(); self.edges.len()];
        for (node, on) in self.edges.iter().enumerate() {
            for next in on {
                if let Some(dependents) = dependents.get_mut(*next) {
                    dependents.push(node);
                }
            }
        }
        let mut seen = vec![false; self.edges.len()];
        let mut done = Vec::with_capacity(self.edges.len());
        for start in 0..self.edges.len() {
            visit(start, &self.edges, &mut seen, &mut done);
        }
        let mut seen = vec![false; self.edges.len()];
        let mut components = Vec::new();
        for start in done.into_iter().rev() {
            let mut component = Vec::new();
            visit(start, &dependents, &mut seen, &mut component);
            if component.len() > 1 || self.dependencies(start).contains(&start) && !component.is_empty() {
                component.sort_unstable();
                components.push(component);
            }
        }
        components
    }

    /// Describes a shortest cycle through `start`.
    fn shortest_cycle(&self, start: usize) -> Option<String> {
        let mut from: BTreeMap<usize, usize> = BTreeMap::new();
        let mut next = VecDeque::from([start]);
        while let Some(node) = next.pop_front() {
            for on in self.dependencies(node) {
                if *on == start {
                    let mut path = vec![node];
                    while let Some(before) = path.last().and_then(|last| from.get(last)) {
                        path.push(*before);
                    }
                    path.reverse();
                    return Some(self.describe(&path));
                }
                if !from.contains_key(on) {
                    from.insert(*on, node);
                    next.push_back(*on);
                }
            }
        }
        None
    }

    fn describe(&self, path: &[usize]) -> String {
        let mut names: Vec<String> = path.iter().take(NAMED_MAX).map(|node| self.name(*node).to_owned()).collect();
        if let Some(more @ 1..) = path.len().checked_sub(NAMED_MAX) {
            names.push(format!("{more} more"));
        }
        names.extend(path.first().map(|first| self.name(*first).to_owned()));
        names.join(" → ")
    }
}

/// Depth-first search that appends unvisited nodes to `done` in post-order.
fn visit(start: usize, edges: &[Vec<usize>], seen: &mut [bool], done: &mut Vec<usize>) {
    let mut first_visit = |node: usize| seen.get_mut(node).is_some_and(|seen| !std::mem::replace(seen, true));
    if !first_visit(start) {
        return;
    }
    let mut path = vec![(start, 0)];
    while let Some((node, index)) = path.last_mut() {
        match edges.get(*node).and_then(|on| on.get(*index)) {
            Some(next) => {
                *index += 1;
                if first_visit(*next) {
                    path.push((*next, 0));
                }
            }
            None => {
                done.push(*node);
                path.pop();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn graph(edges: &[&[usize]]) -> Graph<'static> {
        const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
        Graph { names: NAMES[..edges.len()].to_vec(), edges: edges.iter().map(|on| on.to_vec()).collect() }
    }

    #[test]
    fn excludes_bundles_that_only_lead_to_a_cycle() {
        // a → b → c → b, d → a, e ↔ f.
        let graph = graph(&[&[1], &[2], &[1], &[0], &[5], &[4]]);
        let mut components = graph.cyclic_components();
        components.sort();
        assert_eq!(components, [vec![1, 2], vec![4, 5]]);
        assert_eq!(graph.shortest_cycle(1).as_deref(), Some("b → c → b"));
        assert_eq!(graph.shortest_cycle(5).as_deref(), Some("f → e → f"));
        assert_eq!(graph.shortest_cycle(0), None);
    }

    #[test]
    fn reports_shortest_cycle_and_truncates_long_ones() {
        // a → b → c → d → a, and c → a.
        let short = graph(&[&[1], &[2], &[3, 0], &[0]]);
        assert_eq!(short.shortest_cycle(0).as_deref(), Some("a → b → c → a"));
        let long = Graph { names: vec!["x"; 1_000], edges: (0..1_000).map(|node| vec![(node + 1) % 1_000]).collect() };
        assert_eq!(long.cyclic_components().len(), 1);
        let names = long.shortest_cycle(0).unwrap_or_default();
        assert!(names.contains("988 more") && names.len() < 200, "{names}");
    }
}
