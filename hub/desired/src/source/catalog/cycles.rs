//! Detects cycles in `dependsOn`. Runs in linear time, because a repository may have thousands of bundles and
//! dependencies.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::spec::BundleSpec;
use super::{Declared, full_name};

/// In a strongly connected component up to this size, each bundle is shown a cycle through itself. In a larger one, all
/// are shown the same cycle.
const OWN_CYCLE_MAX: usize = 50;
/// The maximum number of bundles that a message names.
const NAMED_MAX: usize = 12;

type Bundles = BTreeMap<String, Declared<BundleSpec>>;

/// Maps each bundle that is part of a dependency cycle to a description of such a cycle.
pub(super) fn find_cycles(bundles: &Bundles) -> BTreeMap<String, String> {
    let nodes = BTreeMap::from_iter(bundles.keys().map(|name| (name.as_str(), name.as_str())));
    describe_cycles(&Graph::of(bundles, &nodes))
}

/// Like [`find_cycles`], but for cycles between applications. Each moves as a whole in a cluster, so those would wait
/// for each other too.
pub(super) fn find_application_cycles(bundles: &Bundles) -> BTreeMap<String, String> {
    let title = |application: &String| format!("application {application}");
    let titles = bundles.iter().map(|(name, item)| item.spec.application.as_ref().map_or_else(|| name.clone(), title));
    let titles = Vec::from_iter(titles);
    let nodes = BTreeMap::from_iter(bundles.keys().map(String::as_str).zip(titles.iter().map(String::as_str)));
    let mut graph = Graph::of(bundles, &nodes);
    graph.edges.iter_mut().enumerate().for_each(|(node, on)| on.retain(|other| *other != node));
    let cycles = describe_cycles(&graph);
    nodes.into_iter().filter_map(|(name, node)| Some((name.to_owned(), cycles.get(node)?.clone()))).collect()
}

fn describe_cycles(graph: &Graph<'_>) -> BTreeMap<String, String> {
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

/// The dependency graph, with nodes identified by index.
struct Graph<'a> {
    names: Vec<&'a str>,
    edges: Vec<Vec<usize>>,
}

impl<'a> Graph<'a> {
    /// `nodes` has the name of each bundle's node.
    fn of(bundles: &Bundles, nodes: &BTreeMap<&str, &'a str>) -> Self {
        let names = Vec::from_iter(BTreeSet::from_iter(nodes.values().copied()));
        let number = |bundle: &str| names.binary_search(nodes.get(bundle)?).ok();
        let mut edges = vec![Vec::new(); names.len()];
        for (name, item) in bundles {
            if let Some(edges) = number(name).and_then(|node| edges.get_mut(node)) {
                edges.extend(item.spec.depends_on.iter().filter_map(|on| number(&full_name(&item.source, &on.bundle))));
            }
        }
        Self { names, edges }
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
