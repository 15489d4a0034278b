//! Reads `.sops.yaml`, and rewrites the blocks of cluster keys in it. Other lines keep their bytes.

use std::collections::BTreeSet;
use std::ops::Range;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use hub_desired::source::yaml::{self, Data, Node};
use regex::bytes::{Regex, RegexBuilder};

use super::recipients::ClusterKeys;

const BEGIN: &str = "# BEGIN drover clusters:";
const END: &str = "# END drover clusters";
const OTHER_SERVICES: [&str; 7] =
    ["pgp", "kms", "gcp_kms", "hckms", "azure_keyvault", "hc_vault_transit_uri", "hc_vault"];

/// The lines of the file, each with its line ending.
pub struct Config {
    lines: Vec<String>,
    newline: &'static str,
}

/// One of `creation_rules`.
pub struct Rule {
    path_regex: String,
    pattern: Regex,
    pub recipients: BTreeSet<String>,
    pub has_other_services: bool,
    pub has_key_groups: bool,
    /// Whether its `encrypted_regex` is written for Secret manifests.
    pub is_for_secrets: bool,
}

impl Rule {
    /// `path` is relative to the folder of `.sops.yaml`.
    #[must_use]
    pub fn matches(&self, path: &str) -> bool {
        self.pattern.is_match(path.as_bytes())
    }
}

/// The lines between two markers, and the selector in the first marker.
struct Block {
    selector: String,
    inner: Range<usize>,
}

impl Config {
    #[must_use]
    pub fn new(text: &str) -> Self {
        let newline = if text.contains("\r\n") { "\r\n" } else { "\n" };
        Self { lines: text.split_inclusive('\n').map(str::to_owned).collect(), newline }
    }

    #[must_use]
    pub fn text(&self) -> String {
        self.lines.concat()
    }

    fn rule_nodes(&self) -> Result<Vec<Node>> {
        let documents = yaml::read(self.text().as_bytes()).map_err(|error| anyhow!("line {}: {error}", error.line))?;
        let rules = documents.first().map(|document| document.root.list("creation_rules")).unwrap_or_default();
        ensure!(!rules.is_empty(), "it has no creation_rules; add one with your own key");
        Ok(rules.to_vec())
    }

    pub fn rules(&self) -> Result<Vec<Rule>> {
        let read = |node: &Node| {
            let path_regex = path_regex(node).to_owned();
            let pattern = RegexBuilder::new(&path_regex).unicode(false).build();
            let (mut recipients, mut has_other_services) = (BTreeSet::new(), false);
            collect_keys(key_holder(node), &mut recipients, &mut has_other_services);
            let encrypted_regex = node.get("encrypted_regex").and_then(Node::text).unwrap_or_default();
            Ok(Rule {
                pattern: pattern.with_context(|| format!("line {}: invalid path_regex", node.line))?,
                path_regex,
                recipients,
                has_other_services,
                has_key_groups: node.list("key_groups").len() > 1,
                is_for_secrets: encrypted_regex.contains("stringData"),
            })
        };
        self.rule_nodes()?.iter().map(read).collect()
    }

    fn blocks(&self) -> Result<Vec<Block>> {
        let (mut blocks, mut open) = (Vec::new(), None);
        for (index, line) in self.lines.iter().enumerate() {
            if let Some(selector) = line.trim().strip_prefix(BEGIN) {
                ensure!(open.is_none(), "line {}: the previous block has no `{END}`", index + 1);
                open = Some((selector.trim().to_owned(), index + 1));
            } else if line.trim() == END {
                let (selector, start) =
                    open.take().with_context(|| format!("line {}: no `{BEGIN}` precedes it", index + 1))?;
                blocks.push(Block { selector, inner: start..index });
            }
        }
        match open {
            Some((_, line)) => bail!("line {line}: the block has no `{END}`"),
            None => Ok(blocks),
        }
    }

    pub fn selectors(&self) -> Result<BTreeSet<String>> {
        Ok(self.blocks()?.into_iter().map(|block| block.selector).collect())
    }

    /// Fills the blocks that have this selector with the active keys. A selected cluster's key elsewhere in the same list
    /// is removed, or it would outlast the cluster's revocation.
    pub fn fill(&mut self, selector: &str, clusters: &[ClusterKeys]) -> Result<()> {
        let known: BTreeSet<&str> = clusters.iter().filter_map(|one| one.recipient.as_deref()).collect();
        let mut removed = BTreeSet::new();
        let blocks = self.blocks()?;
        let is_managed = |index: &usize| blocks.iter().any(|block| block.inner.contains(index));
        let selected = || blocks.iter().filter(|block| block.selector == selector);
        for block in selected() {
            let depth = indent(&self.lines[block.inner.start - 1]);
            let in_list = |index: &usize| {
                let line = &self.lines[*index];
                is_blank(line) || indent(line) == depth && line.trim_start().starts_with("- ")
            };
            let above = (0..block.inner.start).rev().take_while(in_list);
            let outside = above.chain((block.inner.end..self.lines.len()).take_while(in_list));
            removed.extend(outside.filter(|index| !is_managed(index) && known.contains(item(&self.lines[*index]))));
            removed.extend(block.inner.clone());
        }
        let mut lines = Vec::new();
        for (index, line) in self.lines.iter().enumerate().filter(|(index, _)| !removed.contains(index)) {
            lines.push(line.clone());
            if selected().any(|block| block.inner.start == index + 1) {
                let (pad, newline) = (" ".repeat(indent(line)), self.newline);
                let entry =
                    |one: &ClusterKeys| Some(format!("{pad}- {} # {}{newline}", one.active_key()?, one.cluster));
                lines.extend(clusters.iter().filter_map(entry));
            }
        }
        self.lines = lines;
        Ok(())
    }

    /// Gives a rule an empty block for `selector`, or changes the selector of its block. `wanted` is the rule's
    /// `path_regex`, which may be left out if there is one rule.
    pub fn mark(&mut self, wanted: Option<&str>, selector: &str) -> Result<()> {
        let nodes = self.rule_nodes()?;
        let all = || nodes.iter().map(|node| format!("{:?}", path_regex(node))).collect::<Vec<_>>().join(", ");
        let position = match wanted {
            Some(wanted) => nodes.iter().position(|node| path_regex(node) == wanted),
            None => (nodes.len() == 1).then_some(0),
        };
        let position =
            position.with_context(|| format!("choose a rule by passing its path_regex to --rule: {}", all()))?;
        let rule = &nodes[position];
        ensure!(rule.list("key_groups").len() <= 1, "the rule has several key groups, which spokes cannot decrypt");
        let begin = format!("{BEGIN} {selector}").trim_end().to_owned();
        let by_hand = format!(
            "line {}: cannot edit this rule; make its `age` a list with one key per line, and add the lines `{begin}` and \
             `{END}` to it",
            rule.line
        );
        let before = self.recipients_by_rule()?;
        self.add_block(key_holder(rule), &begin).context(by_hand.clone())?;
        ensure!(self.recipients_by_rule().is_ok_and(|after| after == before), by_hand);
        Ok(())
    }

    fn recipients_by_rule(&self) -> Result<Vec<(String, BTreeSet<String>)>> {
        Ok(self.rules()?.into_iter().map(|rule| (rule.path_regex, rule.recipients)).collect())
    }

    /// `None` for flow maps, anchors and aliases of lists, where an edit could reach other rules.
    fn add_block(&mut self, holder: &Node, begin: &str) -> Option<()> {
        let Data::Map(entries) = &holder.data else { return None };
        let age = entries.iter().find(|(key, _)| key.text == "age");
        let (key, value) = age.or(entries.last())?;
        // The keys of an alias or a merge lie before the map.
        let at = usize::try_from(key.line).ok()?.checked_sub(1).filter(|_| key.line >= holder.line)?;
        let line = self.lines.get(at)?.clone();
        let column = line.len() - line.trim_start_matches([' ', '-']).len();
        let (written, comment) = split_comment(line[column..].strip_prefix(&key.written)?.strip_prefix(':')?);
        let end = self.end_of_value(at, column);
        let (pad, newline) = (" ".repeat(column + 2), self.newline);
        let markers = |pad: &str| vec![format!("{pad}{begin}{newline}"), format!("{pad}{END}{newline}")];
        if !self.lines[end - 1].ends_with('\n') {
            self.lines[end - 1].push_str(newline);
        }
        let first = self.lines[at + 1..end].iter().find(|line| !is_blank(line));
        let (range, lines) = if age.is_none() {
            (end..end, [vec![format!("{}age:{newline}", " ".repeat(column))], markers(&pad)].concat())
        } else if let Some(index) = (at..end).find(|index| self.lines[*index].trim().starts_with(BEGIN)) {
            (index..index + 1, vec![format!("{}{begin}{newline}", " ".repeat(indent(&self.lines[index])))])
        } else if written.is_empty() && first.is_none_or(|line| line.trim_start().starts_with("- ")) {
            (end..end, markers(&first.map_or(pad, |line| " ".repeat(indent(line)))))
        } else if written.starts_with('&') || written.starts_with('*') && value.text().is_none() {
            return None;
        } else {
            let mut lines = vec![format!("{}age:{comment}{newline}", &line[..column])];
            let rest = self.lines[at + 1..end].iter().map(|line| split_comment(line));
            for (text, comment) in [(written, String::new())].into_iter().chain(rest) {
                let words = text.split([',', '[', ']', '"', '\'']).map(str::trim);
                let keys: Vec<&str> = words.filter(|word| word.contains(char::is_alphabetic)).collect();
                lines.extend(keys.iter().map(|key| format!("{pad}- {key}{comment}{newline}")));
                if keys.is_empty() && !comment.is_empty() {
                    lines.push(format!("{pad}{}{newline}", comment.trim()));
                }
            }
            (at..end, [lines, markers(&pad)].concat())
        };
        self.lines.splice(range, lines);
        Some(())
    }

    /// The index after the last line of the value whose key is at this line and column.
    fn end_of_value(&self, at: usize, column: usize) -> usize {
        let mut end = at + 1;
        for (index, line) in self.lines.iter().enumerate().skip(at + 1) {
            let is_part = line.trim_start().starts_with("- ") || line.trim() == "]" || line.trim() == END;
            if indent(line) > column && !line.trim().is_empty() || indent(line) == column && is_part {
                end = index + 1;
            } else if !is_blank(line) {
                break;
            }
        }
        end
    }
}

fn path_regex(rule: &Node) -> &str {
    rule.get("path_regex").and_then(Node::text).unwrap_or_default()
}

/// SOPS ignores a rule's own keys if it has key groups.
fn key_holder(rule: &Node) -> &Node {
    rule.list("key_groups").first().unwrap_or(rule)
}

fn collect_keys(holder: &Node, recipients: &mut BTreeSet<String>, has_other_services: &mut bool) {
    let texts = holder.get("age").into_iter().chain(holder.list("age")).filter_map(Node::text);
    let keys = texts.flat_map(|text| text.split(',')).map(str::trim).filter(|key| !key.is_empty());
    recipients.extend(keys.map(str::to_owned));
    let is_set = |node: &Node| !node.items().is_empty() || node.text().is_some_and(|text| !text.is_empty());
    *has_other_services |= OTHER_SERVICES.iter().filter_map(|name| holder.get(name)).any(is_set);
    holder.list("merge").iter().for_each(|group| collect_keys(group, recipients, has_other_services));
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

fn is_blank(line: &str) -> bool {
    line.trim().is_empty() || line.trim_start().starts_with('#')
}

/// The text before a comment, and the comment with a leading space. A key never contains `#`.
fn split_comment(line: &str) -> (&str, String) {
    match line.split_once('#') {
        Some((text, comment)) => (text.trim(), format!(" #{}", comment.trim_end())),
        None => (line.trim(), String::new()),
    }
}

/// The value of a list item.
fn item(line: &str) -> &str {
    split_comment(line).0.trim_start_matches(['-', ' ']).trim_matches(['"', '\''])
}
