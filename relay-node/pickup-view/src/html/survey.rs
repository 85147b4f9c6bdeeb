//! Finds how much of an HTML part can be parsed at a bounded cost.
//!
//! The parsing algorithm takes quadratic time in the depth of elements and in the attributes of a
//! tag, and it copies unclosed formatting elements into every later paragraph. Counting tags cannot
//! predict that. So the part first goes through ammonia's parser in small pieces, with a sink that
//! builds no tree and only counts. ammonia gets the pieces that stayed within the limits.
use super::inventory::{Inventory, needs_its_font, sets_symbol_font};
use crate::Omission;
use html5ever::{
    Attribute, ExpandedName, LocalName, QualName, TokenizerResult,
    buffer_queue::BufferQueue,
    local_name, ns,
    tendril::StrTendril,
    tokenizer::{StartTag, Tag, Token, TokenSink, TokenSinkResult, Tokenizer},
    tree_builder::{ElementFlags, NodeOrText, QuirksMode, Tracer, TreeBuilder, TreeSink, create_element},
};
use std::{
    borrow::Cow,
    cell::{Cell, RefCell},
    collections::HashSet,
    iter,
    rc::Rc,
};

/// The maximum number of open elements. A formatting element, such as `<b>`, counts twice.
const MAX_DEPTH: usize = 400;
/// The maximum number of attributes of a tag.
const MAX_ATTRIBUTES: usize = 128;
/// The maximum number of different names of elements and attributes, which share a global hash table.
const MAX_NAMES: usize = 1024;
/// The maximum number of words in a tag or comment. Until it ends, each may be an attribute.
const MAX_TOKEN_WORDS: usize = 8192;
const MAX_PIECE_BYTES: usize = 1024;
/// Estimates of the memory that ammonia takes for a node and for an attribute, without their text.
const NODE_BYTES: usize = 200;
const ATTRIBUTE_BYTES: usize = 100;
/// Estimate of the steps that copying and sorting or hashing one attribute takes.
const ATTRIBUTE_STEPS: usize = 8;
const SEARCHED_BYTES_PER_STEP: usize = 256;

/// What the HTML parts of a message may still cost.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Budget {
    /// Visits of the parser to an open element.
    steps: usize,
    tree_bytes: usize,
    /// The size of the cleaned style sheets.
    pub(super) css_bytes: usize,
}

impl Budget {
    pub(crate) const FULL: Self = Self { steps: 30_000_000, tree_bytes: 24 << 20, css_bytes: 1 << 20 };
}

/// Returns the beginning of `source` that is within the limits, and what it contains.
pub(super) fn run<'a>(source: &'a str, budget: &mut Budget) -> (&'a str, Inventory) {
    let meter = Meter { budget: *budget, ..Meter::default() };
    let context = create_element(&meter, div(), Vec::new());
    let builder = TreeBuilder::new_for_fragment(meter, context, None, Default::default());
    let tokenizer = Tokenizer::new(Guard(builder), Default::default());
    let meter = &tokenizer.sink.0.sink;
    let input = BufferQueue::default();
    let mut fed = 0;
    let mut affordable = 0;
    for piece in pieces(source) {
        add(&meter.token_words, piece.split_ascii_whitespace().count());
        input.push_back(piece.into());
        while !matches!(tokenizer.feed(&input), TokenizerResult::Done) {}
        fed += piece.len();
        if meter.is_exceeded() {
            break;
        } else if meter.token_words.get() == 0 {
            affordable = fed;
        }
    }
    let unfinished_words = meter.token_words.get();
    tokenizer.end();
    let mut inventory = meter.inventory.take();
    if meter.is_exceeded() {
        inventory.omit(Omission::Limit);
    } else {
        affordable = source.len();
        inventory.omissions.extend((unfinished_words > 1).then_some(Omission::Damaged));
    }
    budget.steps = budget.steps.saturating_sub(meter.steps.get() + unfinished_words.pow(2) / 4);
    budget.tree_bytes = budget.tree_bytes.saturating_sub(meter.tree_bytes.get());
    (&source[..affordable], inventory)
}

/// Splits a text before each `<`, and wherever a piece would become too long.
fn pieces(mut rest: &str) -> impl Iterator<Item = &str> {
    iter::from_fn(move || {
        let limit = rest.floor_char_boundary(MAX_PIECE_BYTES);
        let next_tag = rest.bytes().take(limit).skip(1).position(|b| b == b'<');
        let piece;
        (piece, rest) = rest.split_at(next_tag.map_or(limit, |at| at + 1));
        (!piece.is_empty()).then_some(piece)
    })
}

/// Returns the element as whose content ammonia parses.
fn div() -> QualName {
    QualName::new(None, ns!(html), local_name!("div"))
}

fn add(counter: &Cell<usize>, amount: usize) {
    counter.set(counter.get() + amount);
}

/// The stage between the tokenizer and the tree builder. It passes nothing on beyond a limit.
struct Guard(TreeBuilder<Rc<Node>, Meter>);

impl TokenSink for Guard {
    type Handle = Rc<Node>;

    fn process_token(&self, token: Token, line: u64) -> TokenSinkResult<Rc<Node>> {
        let meter = &self.0.sink;
        if let Token::ParseError(_) = token {
            // An attribute that follows no white space causes one.
            add(&meter.token_words, 1);
            return TokenSinkResult::Continue;
        }
        meter.start_tag.take();
        if let Token::TagToken(tag) = &token {
            meter.count_tag(tag);
        }
        if meter.is_exceeded() {
            return TokenSinkResult::Continue;
        }
        meter.token_words.set(0);
        meter.depth.set(0);
        self.0.trace_handles(meter);
        meter.inventory.borrow_mut().note(&token);
        self.0.process_token(token, line)
    }

    fn adjusted_current_node_present_but_not_in_html_namespace(&self) -> bool {
        self.0.adjusted_current_node_present_but_not_in_html_namespace()
    }
}

/// A node without links to others.
struct Node {
    name: QualName,
    attributes: usize,
    flags: ElementFlags,
    has_symbol_font: Cell<bool>,
    ends_in_text: Cell<bool>,
}

/// The cost of the tree that ammonia would build.
#[derive(Default)]
struct Meter {
    budget: Budget,
    steps: Cell<usize>,
    tree_bytes: Cell<usize>,
    depth: Cell<usize>,
    /// The words and errors since the last token.
    token_words: Cell<usize>,
    text_escapes: Cell<usize>,
    has_costly_tag: Cell<bool>,
    names: RefCell<HashSet<LocalName>>,
    /// The name and the number of attributes of the current token, if it is a start tag.
    start_tag: RefCell<Option<(LocalName, usize)>>,
    inventory: RefCell<Inventory>,
}

impl Meter {
    fn is_exceeded(&self) -> bool {
        self.has_costly_tag.get()
            || self.depth.get() > MAX_DEPTH
            || self.token_words.get() > MAX_TOKEN_WORDS
            || self.steps.get() >= self.budget.steps
            || self.tree_bytes.get() >= self.budget.tree_bytes
    }

    fn count_tag(&self, tag: &Tag) {
        let mut names = self.names.borrow_mut();
        names.insert(tag.name.clone());
        names.extend(tag.attrs.iter().map(|a| a.name.local.clone()));
        if tag.attrs.len() > MAX_ATTRIBUTES || names.len() > MAX_NAMES {
            self.has_costly_tag.set(true);
        }
        if tag.kind == StartTag {
            self.start_tag.replace(Some((tag.name.clone(), tag.attrs.len())));
        }
    }

    /// Counts a piece of text in the tree and in the output. The serialiser searches the rest of a text
    /// again after each byte that may need an escape, and `escapes` is their number so far.
    fn count_text(&self, text: &str, escapes: &Cell<usize>) {
        let new = text.bytes().filter(|b| matches!(b, b'&' | b'<' | b'>' | b'"' | b'\'' | 0xc2)).count();
        add(escapes, new);
        add(&self.tree_bytes, 2 * (text.len() + 5 * new));
        add(&self.steps, escapes.get() * text.len() / SEARCHED_BYTES_PER_STEP);
    }

    fn other_node(&self) -> Rc<Node> {
        create_element(self, div(), Vec::new())
    }
}

impl Tracer for Meter {
    type Handle = Rc<Node>;

    /// Counts an open element, which the parser may visit for the current token.
    fn trace_handle(&self, node: &Rc<Node>) {
        add(&self.depth, 1);
        add(&self.steps, 1);
        // A new formatting element is compared with all open ones of its name.
        if let Some((name, attributes)) = &*self.start_tag.borrow()
            && *name == node.name.local
        {
            add(&self.steps, ATTRIBUTE_STEPS * (attributes + node.attributes));
        }
    }
}

impl TreeSink for Meter {
    type Handle = Rc<Node>;
    type Output = ();
    type ElemName<'a> = ExpandedName<'a>;

    fn create_element(&self, name: QualName, attributes: Vec<Attribute>, flags: ElementFlags) -> Rc<Node> {
        for Attribute { name, value } in &attributes {
            add(&self.tree_bytes, ATTRIBUTE_BYTES + 2 * name.local.len());
            self.count_text(value, &Cell::new(0));
        }
        // A link gets `rel` and `target`.
        let added = if &*name.local == "a" { 3 * ATTRIBUTE_BYTES } else { 0 };
        add(&self.tree_bytes, NODE_BYTES + added);
        Rc::new(Node {
            name,
            attributes: attributes.len(),
            flags,
            has_symbol_font: sets_symbol_font(&attributes).into(),
            ends_in_text: false.into(),
        })
    }

    fn append(&self, parent: &Rc<Node>, child: NodeOrText<Rc<Node>>) {
        let has_symbol_font = parent.has_symbol_font.get();
        match child {
            NodeOrText::AppendNode(node) => {
                parent.ends_in_text.set(false);
                node.has_symbol_font.update(|own| own || has_symbol_font);
            }
            NodeOrText::AppendText(text) => {
                let node = if parent.ends_in_text.replace(true) { 0 } else { NODE_BYTES };
                add(&self.tree_bytes, node);
                // Any piece of text may be joined to an earlier one.
                self.count_text(&text, &self.text_escapes);
                if has_symbol_font && needs_its_font(&text) {
                    self.inventory.borrow_mut().omit(Omission::Characters);
                }
            }
        }
    }

    fn append_before_sibling(&self, sibling: &Rc<Node>, child: NodeOrText<Rc<Node>>) {
        self.append(sibling, child);
    }

    fn append_based_on_parent_node(&self, table: &Rc<Node>, _: &Rc<Node>, child: NodeOrText<Rc<Node>>) {
        self.append(table, child);
    }

    fn add_attrs_if_missing(&self, _: &Rc<Node>, _: Vec<Attribute>) {
        add(&self.steps, ATTRIBUTE_STEPS * MAX_NAMES);
    }

    fn same_node(&self, one: &Rc<Node>, other: &Rc<Node>) -> bool {
        add(&self.steps, 1);
        Rc::ptr_eq(one, other)
    }

    fn elem_name<'a>(&'a self, node: &'a Rc<Node>) -> ExpandedName<'a> {
        add(&self.steps, 1);
        node.name.expanded()
    }

    fn is_mathml_annotation_xml_integration_point(&self, node: &Rc<Node>) -> bool {
        node.flags.mathml_annotation_xml_integration_point
    }

    fn get_document(&self) -> Rc<Node> {
        self.other_node()
    }

    fn create_comment(&self, _: StrTendril) -> Rc<Node> {
        self.other_node()
    }

    fn create_pi(&self, _: StrTendril, _: StrTendril) -> Rc<Node> {
        self.other_node()
    }

    fn get_template_contents(&self, _: &Rc<Node>) -> Rc<Node> {
        self.other_node()
    }

    fn finish(self) {}
    fn parse_error(&self, _: Cow<'static, str>) {}
    fn set_quirks_mode(&self, _: QuirksMode) {}
    fn append_doctype_to_document(&self, _: StrTendril, _: StrTendril, _: StrTendril) {}
    fn remove_from_parent(&self, _: &Rc<Node>) {}
    fn reparent_children(&self, _: &Rc<Node>, _: &Rc<Node>) {}
}
