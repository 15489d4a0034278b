//! Checks a spoke's log against three invariants: each generation has one assignment root, generations never decrease,
//! and only expected objects are deleted.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};

/// The assignments that one spoke accepted and the objects that it deleted, in log order.
#[derive(Debug, Default)]
pub struct History {
    /// Generation and assignment root.
    pub assignments: Vec<(u64, String)>,
    /// Object names as the log prints them.
    pub deleted: Vec<String>,
}

/// Extracts the value of `name=value` or `name="value"` from a log line.
fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = line.split_once(&format!(" {name}="))?;
    match rest.strip_prefix('"') {
        Some(quoted) => quoted.split('"').next(),
        None => rest.split(' ').next(),
    }
}

impl History {
    pub fn read(log: &str) -> Result<Self> {
        let mut history = Self::default();
        for line in log.lines() {
            let value_of = |name| field(line, name).with_context(|| format!("no {name} in {line:?}"));
            if line.contains("accepted assignments from the hub") {
                history.assignments.push((value_of("generation")?.parse()?, value_of("root")?.to_owned()));
            }
            if line.contains("deleting object") {
                let (_, rest) = line.split_once("object=").with_context(|| format!("no object in {line:?}"))?;
                history.deleted.push(rest.split(" uid=").next().unwrap_or_default().trim_matches('"').to_owned());
            }
        }
        Ok(history)
    }

    /// Checks the invariants. `deletes` lists the objects that may be deleted.
    pub fn check(&self, deletes: &[&str]) -> Result<()> {
        ensure!(!self.assignments.is_empty(), "the spoke never accepted an assignment");
        let mut known: BTreeMap<u64, &str> = BTreeMap::new();
        let mut newest = 0;
        for (generation, root) in &self.assignments {
            ensure!(*generation >= newest, "generation {generation} came after {newest}");
            newest = *generation;
            let first = known.entry(*generation).or_insert(root);
            ensure!(first == root, "generation {generation} changed its root from {first} to {root}");
        }
        for object in &self.deleted {
            ensure!(deletes.iter().any(|asked| object.contains(asked)), "unexpected deletion of {object}");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn log(lines: &[&str]) -> String {
        lines.iter().map(|line| format!("2026-01-01T00:00:00Z  INFO drover_spoke: {line}\n")).collect()
    }

    #[test]
    fn detects_each_invariant_violation() {
        let held = |generation, root| format!("accepted assignments from the hub generation={generation} root={root}");
        let (one, two, other) = (held(1, "aa"), held(2, "bb"), held(2, "cc"));
        let deletion = "deleting object object=ConfigMap shop/web uid=\"u-1\"";
        let check = |lines: &[&str], expected: &[&str]| History::read(&log(lines)).unwrap().check(expected);
        assert!(check(&[&one, &two, &two, deletion], &["shop/web"]).is_ok());
        assert!(check(&[&two, &one], &[]).unwrap_err().to_string().contains("came after"));
        assert!(check(&[&two, &other], &[]).unwrap_err().to_string().contains("changed its root"));
        assert!(check(&[&one, deletion], &["shop/db"]).unwrap_err().to_string().contains("unexpected deletion"));
        assert!(check(&[], &[]).is_err());
    }
}
