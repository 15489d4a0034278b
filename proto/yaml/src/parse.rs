//! Builds nodes from YAML parser events, resolving anchors, merge keys and tags.

use std::collections::BTreeMap;

use granit_parser::{Event, Parser, ScalarStyle, Span, Tag};

use super::scalar::{self, TYPES};
use super::{Budget, Data, Document, Error, Key, Node, check_depth, duplicate_key, hints};

/// Each anchored node with its depth and node count, by anchor id.
type Anchors = BTreeMap<usize, (Node, usize, usize)>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Strict,
    /// Strict, without a limit on the nodes that are written out.
    Large,
    /// As in go-yaml: the last value of a repeated key wins, a float can be a key, and unknown tags are ignored.
    Lenient,
    /// `<<` stays a key.
    Unmerged,
}

struct Reader<'a> {
    parser: Parser<'a, granit_parser::StrInput<'a>>,
    text: &'a str,
    anchors: Anchors,
    budget: Budget,
    mode: Mode,
    /// The repeated keys so far; `None` if a repeated key is an error.
    repeated: Option<Vec<Key>>,
    is_ambiguous: bool,
}

pub(super) struct Parsed {
    pub(super) documents: Vec<Document>,
    pub(super) repeated: Vec<Key>,
    /// Whether go-yaml may split a scalar in another way, as in `[a:, ?b]`.
    pub(super) is_ambiguous: bool,
}

/// A node with its depth and node count, which are checked against the limits.
struct Built {
    node: Node,
    depth: usize,
    nodes: usize,
}

enum RawKey {
    Merge,
    Key { text: String, written: String },
}

pub(super) fn read(text: &str, mode: Mode) -> Result<Parsed, Error> {
    let options =
        granit_parser::options! { emit_comments: false, bom_inside_document_as_content: mode == Mode::Lenient };
    let mut reader = Reader {
        parser: Parser::new_from_str_with_options(text, options),
        text,
        anchors: Anchors::new(),
        budget: Budget::new(if mode == Mode::Large { text.len() } else { 0 }),
        is_ambiguous: false,
        mode,
        repeated: (mode == Mode::Lenient).then(Vec::new),
    };
    let mut documents = Vec::new();
    loop {
        let (event, _) = reader.next()?;
        match event {
            Event::StreamEnd { .. } => {
                let repeated = reader.repeated.unwrap_or_default();
                return Ok(Parsed { documents, repeated, is_ambiguous: reader.is_ambiguous });
            }
            Event::DocumentStart { .. } => {
                reader.anchors.clear();
                let (event, span) = reader.next()?;
                let root = reader.node(event, span, 0)?.node;
                documents.push(Document { line: root.line, root });
            }
            _ => {}
        }
    }
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<(Event<'a>, Span), Error> {
        match self.parser.next_event() {
            Some(Ok(found)) => Ok(found),
            Some(Err(error)) => Err(hints::syntax_error(self.text, error.marker().line(), &error.info())),
            None => Ok((Event::stream_end(), Span::default())),
        }
    }

    fn node(&mut self, event: Event<'a>, span: Span, depth: usize) -> Result<Built, Error> {
        let line = line(span);
        check_depth(depth, line)?;
        self.budget.take(1, line)?;
        let anchor = event.anchor_id();
        let (data, levels, nodes) = match event {
            Event::Scalar { value: text, tag: Some(tag), .. }
                if self.mode == Mode::Lenient && !scalar::is_typed(&tag) =>
            {
                (Data::Text(text.into_owned()), 0, 1)
            }
            Event::SequenceStart { .. } if self.mode == Mode::Lenient => self.list(depth)?,
            Event::MappingStart { .. } if self.mode == Mode::Lenient => self.map(depth)?,
            Event::Scalar { value: text, style, tag, .. } => {
                let plain = matches!(style, ScalarStyle::Plain { .. });
                self.is_ambiguous |= plain && matches!(text.as_bytes(), [b'?', ..]);
                (scalar::read(&text, plain, tag.as_deref(), line)?, 0, 1)
            }
            Event::SequenceStart { tag, .. } => {
                check_tag(tag.as_deref(), "seq", line)?;
                self.list(depth)?
            }
            Event::MappingStart { tag, .. } => {
                check_tag(tag.as_deref(), "map", line)?;
                self.map(depth)?
            }
            Event::Alias { anchor_id, .. } => return self.alias(anchor_id, line, depth),
            _ => return Err(Error::new(line, "invalid YAML: expected a value")),
        };
        let built = Built { node: Node { line, data }, depth: levels, nodes };
        if let Some(id) = anchor {
            self.anchors.insert(id, (built.node.clone(), built.depth, built.nodes));
        }
        Ok(built)
    }

    fn alias(&mut self, id: usize, line: u32, depth: usize) -> Result<Built, Error> {
        let Some((node, levels, nodes)) = self.anchors.get(&id) else {
            return Err(Error::new(line, "a YAML alias is used inside its own anchor"));
        };
        check_depth(depth + levels, line)?;
        self.budget.take(*nodes, line)?;
        Ok(Built { node: node.clone(), depth: *levels, nodes: *nodes })
    }

    fn list(&mut self, depth: usize) -> Result<(Data, usize, usize), Error> {
        let (mut items, mut levels, mut nodes) = (Vec::new(), 1, 1);
        loop {
            let (event, span) = self.next()?;
            if matches!(event, Event::SequenceEnd { .. }) {
                return Ok((Data::List(items), levels, nodes));
            }
            let item = self.node(event, span, depth + 1)?;
            levels = levels.max(item.depth + 1);
            nodes += item.nodes;
            items.push(item.node);
        }
    }

    fn map(&mut self, depth: usize) -> Result<(Data, usize, usize), Error> {
        let mut entries = Entries::default();
        let (mut levels, mut nodes) = (1, 1);
        loop {
            let (event, span) = self.next()?;
            if matches!(event, Event::MappingEnd { .. }) {
                return Ok((Data::Map(entries.list), levels, nodes));
            }
            let line = line(span);
            let key = self.key(event, span)?;
            let (event, span) = self.next()?;
            let value = self.node(event, span, depth + 1)?;
            levels = levels.max(value.depth + 1);
            nodes += value.nodes;
            match key {
                RawKey::Merge => entries.merge(value.node)?,
                RawKey::Key { text, written } => {
                    entries.insert(Key { line, text, written }, value.node, self.repeated.as_mut())?;
                }
            }
        }
    }

    fn key(&mut self, event: Event<'a>, span: Span) -> Result<RawKey, Error> {
        // Some tools spell it out: yq writes `!!merge <<`.
        if let Event::Scalar { value: text, style: ScalarStyle::Plain { .. }, tag, .. } = &event
            && text == "<<"
            && tag.as_deref().is_none_or(|tag| tag.suffix_in_namespace(TYPES).as_deref() == Some("merge"))
        {
            return Ok(match self.mode {
                Mode::Unmerged => RawKey::Key { text: "<<".into(), written: "<<".into() },
                Mode::Strict | Mode::Large | Mode::Lenient => RawKey::Merge,
            });
        }
        if self.mode == Mode::Lenient
            && let Event::Scalar { value: written, style: ScalarStyle::Plain { .. }, tag: None, .. } = &event
        {
            let rest = span.end.byte_offset().and_then(|end| self.text.as_bytes().get(end..));
            self.is_ambiguous |= matches!(rest, Some([b':', b',' | b']' | b'}', ..]));
            if let Some(text) = scalar::float_key(written) {
                return Ok(RawKey::Key { text, written: written.to_string() });
            }
        }
        let node = self.node(event, span, 0)?.node;
        let reject = |what| Err(Error::new(node.line, format!("{what} cannot be a key; quote it")));
        match node.data {
            Data::Text(text) => Ok(RawKey::Key { written: text.clone(), text }),
            Data::Bool(value, written) => Ok(RawKey::Key { text: value.to_string(), written }),
            Data::Number(number, written) if !number.is_f64() => Ok(RawKey::Key { text: number.to_string(), written }),
            Data::Number(..) => reject("a floating-point number"),
            Data::Null => reject("null"),
            Data::List(_) | Data::Map(_) => reject("a list or map"),
        }
    }
}

/// The entries of a map that is being parsed.
#[derive(Default)]
struct Entries {
    list: Vec<(Key, Node)>,
    /// For each key: its index in `list`, and whether it was written explicitly rather than merged in.
    positions: BTreeMap<String, (usize, bool)>,
}

impl Entries {
    fn insert(&mut self, key: Key, value: Node, repeated: Option<&mut Vec<Key>>) -> Result<(), Error> {
        match self.positions.get_mut(&key.text) {
            Some((index, true)) => {
                repeated.ok_or_else(|| duplicate_key(&key.text, key.line, self.list[*index].0.line))?.push(key.clone());
                self.list[*index] = (key, value);
                Ok(())
            }
            Some((index, written)) => {
                *written = true;
                self.list[*index] = (key, value);
                Ok(())
            }
            None => {
                self.positions.insert(key.text.clone(), (self.list.len(), true));
                self.list.push((key, value));
                Ok(())
            }
        }
    }

    /// As in go-yaml 2, the first of several merged maps wins. A merge overrides earlier keys, and later keys override
    /// the merge.
    fn merge(&mut self, value: Node) -> Result<(), Error> {
        match value.data {
            Data::Map(entries) => {
                for (key, value) in entries {
                    if let Some((index, _)) = self.positions.get(&key.text) {
                        self.list[*index] = (key, value);
                    } else {
                        self.positions.insert(key.text.clone(), (self.list.len(), false));
                        self.list.push((key, value));
                    }
                }
                Ok(())
            }
            Data::List(items) => items.into_iter().rev().try_for_each(|item| match item.data {
                Data::Map(_) => self.merge(item),
                _ => Err(Error::new(item.line, "only maps can be merged with `<<`")),
            }),
            _ => Err(Error::new(value.line, "only maps can be merged with `<<`")),
        }
    }
}

fn line(span: Span) -> u32 {
    u32::try_from(span.start.line()).unwrap_or(u32::MAX)
}

fn check_tag(tag: Option<&Tag>, expected: &str, line: u32) -> Result<(), Error> {
    match tag {
        None => Ok(()),
        Some(tag) if tag.core_suffix() == Some(expected) => Ok(()),
        Some(tag) => Err(Error::new(line, format!("tag {} is not supported", tag.original()))),
    }
}
