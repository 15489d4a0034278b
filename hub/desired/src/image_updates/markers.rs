//! Finds the lines that end in `# {"$imagepolicy": "…"}`, and rewrites their values.
//!
//! **Invariant:** a rewrite changes no byte outside the values, except to quote one that would not be a string.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use proto_model::printable;

use super::line::{self, Line};
use super::{Image, MarkedValue, Problem, split};
use crate::desired::lock::Origin;
use crate::desired::sops;
use crate::limits;
use crate::source::image::chart::is_same_version;
use crate::source::tree::is_vendored;

const TOKEN: &str = "$imagepolicy";
const MALFORMED: &str = "the marker is malformed: write # {\"$imagepolicy\": \"NAME\"}, where NAME can end in :tag, \
                         :tag-only, :name or :digest";
const NOT_ALONE: &str = "the marker must follow a single value on the same line: write `key: value`, without braces, \
                         brackets or line breaks";

/// The part of an image that a line holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// `NAME:TAG@DIGEST`, or `NAME:TAG`; see [`Mark::gets_digest`].
    Image,
    Name,
    Tag,
    /// `TAG@DIGEST`, or `TAG`; see [`Mark::gets_digest`].
    TagAndDigest,
    Digest,
}

/// The policy that a marker names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// Flux's markers have one.
    pub namespace: Option<String>,
    pub name: String,
}

impl Reference {
    /// Picks the policy `NAMESPACE-NAME`, which tells Flux's namespaces apart, or else `NAME`.
    #[must_use]
    pub fn resolve<'a>(&self, policies: &'a BTreeSet<String>) -> Option<&'a str> {
        let named = |name: &str| policies.get(&name.replace(['.', ':'], "-"));
        named(&self.to_string()).or_else(|| named(&self.name)).map(String::as_str)
    }
}

impl std::fmt::Display for Reference {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.namespace.iter().try_for_each(|namespace| write!(f, "{namespace}:"))?;
        f.write_str(&self.name)
    }
}

/// A marked line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    pub line: u32,
    pub policy: Reference,
    pub part: Part,
    pub value: String,
    /// The tag on this line or on a marked line beside it.
    pub tag: Option<String>,
    /// The digest on this line or on a marked line beside it.
    pub digest: Option<String>,
    /// For the policy of a chart, the pins that the value needs.
    pub origins: Vec<Origin>,
    /// The position of the value in the file.
    span: Range<usize>,
    /// Neither quoted nor part of a longer string.
    is_bare: bool,
    mapping: usize,
}

impl Mark {
    #[must_use]
    pub fn is_outdated(&self, image: &Image) -> bool {
        if image.is_chart() { !is_same_version(&self.value, &image.tag) } else { self.value != self.value_for(image) }
    }

    #[must_use]
    pub fn value_for(&self, image: &Image) -> String {
        match self.part {
            Part::Image if self.gets_digest(image) => image.to_string(),
            Part::Image => format!("{}:{}", image.name, image.tag),
            Part::Name => image.name.clone(),
            Part::TagAndDigest if self.gets_digest(image) => format!("{}@{}", image.tag, image.digest),
            Part::Tag | Part::TagAndDigest => image.tag.clone(),
            Part::Digest => image.digest.clone(),
        }
    }

    /// Whether the marker has Flux's form, and so must write what Flux would.
    pub(super) fn is_flux(&self) -> bool {
        self.policy.namespace.is_some()
    }

    /// Whether a value that can hold a digest gets one. A marker of Drover's own form always does.
    fn gets_digest(&self, image: &Image) -> bool {
        match self.part {
            _ if !self.is_flux() => true,
            // Flux adds one if its policy reflects digests, as it must to follow a tag such as `latest`.
            Part::Image => self.digest.is_some() || !image.tag.contains(|c: char| c.is_ascii_digit()),
            // Flux adds none to a tag. Removing one before the tag changes would restart pods for the same image.
            _ => self.digest.is_some() && self.tag.as_ref() == Some(&image.tag),
        }
    }

    /// Whether the line tells two builds of a tag apart.
    pub(super) fn tracks_digest(&self) -> bool {
        match self.part {
            Part::Name => false,
            Part::Digest => true,
            Part::Tag => self.digest.is_some(),
            Part::Image | Part::TagAndDigest => self.digest.is_some() || !self.is_flux(),
        }
    }

    #[must_use]
    pub fn at(&self, path: &str) -> MarkedValue {
        let Self { line, value, tag, digest, .. } = self.clone();
        MarkedValue { path: printable::line(path), line, value, tag, digest }
    }
}

/// A marker that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unusable {
    pub line: u32,
    pub policy: Option<Reference>,
    pub message: &'static str,
}

/// The markers of a file, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scan {
    pub marks: Vec<Mark>,
    pub unusable: Vec<Unusable>,
}

/// Whether a file with this path is searched for markers. Editing a pinned copy would hold its bundle.
#[must_use]
pub fn is_candidate(path: &str) -> bool {
    is_yaml(path) && !is_vendored(path)
}

#[must_use]
pub fn is_yaml(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
    name.ends_with(".yaml") || name.ends_with(".yml") || name == "kustomization"
}

#[must_use]
pub fn scan(bytes: &[u8]) -> Scan {
    let (mut scan, text) = (Scan::default(), String::from_utf8_lossy(bytes));
    if !text.contains(TOKEN) {
        if text.contains('\0') && text.replace('\0', "").contains(TOKEN) {
            let message = "a file with markers must be UTF-8: convert it";
            scan.unusable.push(Unusable { line: 1, policy: None, message });
        }
        return scan;
    }
    let is_encrypted = sops::in_text(&text);
    let lines = line::lines(bytes);
    let mappings = line::mappings(&lines);
    for (index, line) in lines.iter().enumerate().filter(|(_, line)| is_marked(line)) {
        let marker = marker(line.text);
        let mark = match &marker {
            None => Err(MALFORMED),
            Some(_) if is_encrypted => {
                Err("the file is encrypted with SOPS, and an edit would invalidate it: move the image to another file")
            }
            Some((policy, suffix)) => read(line, &lines[index + 1..], policy, suffix, mappings[index]),
        };
        match mark {
            Ok(mark) => scan.marks.push(mark),
            Err(message) => {
                scan.unusable.push(Unusable { line: line.number, policy: marker.map(|(policy, _)| policy), message });
            }
        }
    }
    pair(&mut scan.marks);
    reject_unmarked_digests(&mut scan, &lines, &mappings);
    scan
}

/// A line that is commented out keeps its marker, which then means nothing.
fn is_marked(line: &Line<'_>) -> bool {
    let Some((before, _)) = line.text.split_once(TOKEN) else { return false };
    match before.trim_start().strip_prefix('#') {
        Some(comment) => comment.trim().trim_end_matches('"').trim_end() == "{",
        None => before.contains('#') && line.value().is_none_or(|(_, comment)| comment.contains(TOKEN)),
    }
}

/// The policy and the suffix in a line's marker.
fn marker(text: &str) -> Option<(Reference, String)> {
    let start = text[..text.find(TOKEN)?].rfind('{')?;
    let end = start + text[start..].find('}')?;
    let json: BTreeMap<String, String> = serde_json::from_str(&text[start..=end]).ok()?;
    let mut words: Vec<&str> = json.get(TOKEN)?.split(':').collect();
    let has_suffix = words.len() > 1 && matches!(words.last(), Some(&("tag" | "tag-only" | "name" | "digest")));
    let suffix = words.pop_if(|_| has_suffix).unwrap_or_default().to_owned();
    let is_name = |word: &&str| {
        (1..=limits::IMAGE_VALUE_BYTES_MAX).contains(&word.len())
            && word.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    };
    let (namespace, name) = match words[..] {
        [name] => (None, name),
        [namespace, name] => (Some(namespace.to_owned()), name),
        _ => return None,
    };
    words.iter().all(is_name).then(|| (Reference { namespace, name: name.to_owned() }, suffix))
}

fn read(
    line: &Line<'_>,
    following: &[Line<'_>],
    policy: &Reference,
    suffix: &str,
    mapping: usize,
) -> Result<Mark, &'static str> {
    let (scalar, _) = line.value().ok_or(NOT_ALONE)?;
    let written = &line.text[scalar.span.clone()];
    // Arguments and generator literals have the form NAME=VALUE.
    let (prefix, value) = written.split_at(written.rfind('=').map_or(0, |at| at + 1));
    let key = line.key().map_or("", |(key, _)| key);
    if written.starts_with('*') && !scalar.is_quoted {
        return Err("the value is an alias: put the marker on the line with its anchor");
    }
    if value.contains("${") || value.contains("{{") {
        return Err(
            "the value has a variable or a template, which an update would remove: mark a separate tag instead",
        );
    }
    let next = following.iter().find(|next| next.is_content());
    let has_children = next.is_some_and(|next| {
        next.indent() > line.column() || (next.indent() == line.column() && next.column() > next.indent())
    });
    let is_missing = written.is_empty() && !scalar.is_quoted && (key.is_empty() || has_children);
    if is_missing || prefix.starts_with(['{', '[']) || !value.chars().all(is_image_char) {
        return Err(NOT_ALONE);
    }
    if value.len() > limits::IMAGE_VALUE_BYTES_MAX {
        return Err("the value is too long for an image: remove the marker");
    }
    let known = |text: &str| Some(text.to_owned()).filter(|text| !matches!(&**text, "" | "~" | "null"));
    let (tag, digest) = value.split_once('@').unwrap_or((value, ""));
    // Labels and chart versions are marked with :tag too, and cannot hold a digest.
    let is_image_tag = format!("{key}{prefix}").trim_end_matches('=').to_ascii_lowercase().ends_with("tag");
    let (part, tag, digest) = match suffix {
        "name" => (Part::Name, None, None),
        "digest" => (Part::Digest, None, known(value)),
        "tag" if is_image_tag || !digest.is_empty() => (Part::TagAndDigest, known(tag), known(digest)),
        "tag" | "tag-only" => (Part::Tag, known(tag), None),
        _ => (Part::Image, split(value).1.and_then(known), known(digest)),
    };
    Ok(Mark {
        line: line.number,
        policy: policy.clone(),
        part,
        value: value.to_owned(),
        tag,
        digest,
        origins: Vec::new(),
        span: line.offset + scalar.span.start + prefix.len()..line.offset + scalar.span.end,
        is_bare: !scalar.is_quoted && prefix.is_empty(),
        mapping,
    })
}

fn is_image_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-+/:@~".contains(c)
}

/// Joins the `:tag` and `:digest` lines of one mapping. The digest then belongs only on its own line.
fn pair(marks: &mut [Mark]) {
    let key = |mark: &Mark| (mark.mapping, mark.policy.name.clone());
    let (mut tags, mut digests) = (BTreeMap::new(), BTreeMap::new());
    for mark in &*marks {
        match mark.part {
            Part::Tag | Part::TagAndDigest => tags.insert(key(mark), mark.tag.clone()),
            Part::Digest => digests.insert(key(mark), mark.digest.clone()),
            Part::Image | Part::Name => None,
        };
    }
    for mark in marks {
        match (mark.part, digests.get(&key(mark))) {
            (Part::Digest, _) => mark.tag = tags.get(&key(mark)).cloned().flatten(),
            (Part::Tag | Part::TagAndDigest, Some(digest)) => (mark.part, mark.digest) = (Part::Tag, digest.clone()),
            _ => {}
        }
    }
}

/// A digest overrides the tag, so a new tag beside an old digest would deploy nothing.
fn reject_unmarked_digests(scan: &mut Scan, lines: &[Line<'_>], mappings: &[usize]) {
    let is_fixed = |line: &Line<'_>| {
        line.key().is_some_and(|(key, _)| key == "digest")
            && line.value().is_some_and(|(value, _)| line.text[value.span].contains(':'))
            && !is_marked(line)
    };
    let fixed = lines.iter().zip(mappings).filter(|(line, _)| is_fixed(line));
    let fixed: BTreeSet<usize> = fixed.map(|(_, mapping)| *mapping).collect();
    let message = "the digest beside this tag has no marker and would override it: mark it with :digest, or remove it";
    let rejected = scan.marks.extract_if(.., |mark| mark.part == Part::TagAndDigest && fixed.contains(&mark.mapping));
    scan.unusable.extend(rejected.map(|mark| Unusable { line: mark.line, policy: Some(mark.policy), message }));
    scan.unusable.sort_by_key(|unusable| unusable.line);
}

/// The unusable markers of a policy in one file, or with `None` the markers that belong to no policy.
#[must_use]
pub fn problems(path: &str, scan: &Scan, policies: &BTreeSet<String>, policy: Option<&str>) -> Vec<Problem> {
    let problem = |line, message: String| Problem { path: printable::line(path), line, message };
    let is_own = |one: &&Unusable| one.policy.as_ref().and_then(|named| named.resolve(policies)) == policy;
    let unusable = scan.unusable.iter().filter(is_own).map(|one| problem(one.line, one.message.to_owned()));
    let unknown = scan.marks.iter().filter(|mark| policy.is_none() && mark.policy.resolve(policies).is_none());
    let unknown = unknown.map(|Mark { line, policy, .. }| {
        problem(*line, format!("the source has no ImagePolicy for {policy}: declare it, or remove the marker"))
    });
    unusable.chain(unknown).collect()
}

/// Writes each image to its mark. The marks must come from a scan of these bytes.
#[must_use]
pub fn rewrite(bytes: &[u8], mut edits: Vec<(&Mark, &Image)>) -> Vec<u8> {
    edits.sort_by_key(|(mark, _)| mark.span.start);
    let (mut result, mut copied) = (Vec::with_capacity(bytes.len()), 0);
    for (mark, image) in edits {
        let value = mark.value_for(image);
        let quote = if mark.is_bare && line::needs_quotes(&value) { "\"" } else { "" };
        // A missing value is inserted directly before the comment.
        let space = if bytes.get(mark.span.end) == Some(&b'#') { " " } else { "" };
        result.extend_from_slice(&bytes[copied..mark.span.start]);
        result.extend_from_slice(format!("{quote}{value}{quote}{space}").as_bytes());
        copied = mark.span.end;
    }
    result.extend_from_slice(&bytes[copied..]);
    result
}

/// Whether two versions of a file differ only in the way that [`rewrite`] changes them.
#[must_use]
pub fn differ_only_in_values(one: &[u8], other: &[u8]) -> bool {
    let without_values = |bytes: &'_ [u8]| {
        let (mut pieces, mut start) = (Vec::new(), 0);
        for mark in scan(bytes).marks {
            let before = &bytes[start..mark.span.start];
            pieces.push(before.strip_suffix(b"\"").unwrap_or(before).to_vec());
            start = mark.span.end + bytes[mark.span.end..].iter().take_while(|byte| b"\" ".contains(byte)).count();
        }
        pieces.push(bytes[start..].to_vec());
        pieces
    };
    without_values(one) == without_values(other)
}
