//! Turns Chromium's `DOMSnapshot` into the blocks of text that a reader sees in `<main>`.
//!
//! The snapshot has tables in columns, whose rows refer to each other by index: the nodes of the
//! document, the boxes that were laid out for them, and the pieces of text on each line.

use std::collections::{BTreeMap, HashMap};
use std::iter::successors;

use anyhow::{Context, Result};
use serde::Deserialize;

/// The styles that the snapshot must have for each box.
pub(crate) const STYLES: [&str; 2] = ["display", "overflow-x"];

/// A paragraph, a heading, an item of a list, a cell of a table, or a block of code.
#[derive(Default)]
pub(crate) struct Block {
    pub(crate) text: String,
    pub(crate) is_code: bool,
    pub(crate) lines: usize,
    /// The width of the block's box, in pixels.
    pub(crate) width: f64,
    /// How far the text reaches beyond the window, or beyond a box that hides or scrolls it.
    pub(crate) hidden_width: f64,
    /// The lower edge of the last line so far.
    bottom: f64,
}

#[derive(Deserialize)]
pub(crate) struct Snapshot {
    documents: Vec<Document>,
    strings: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    nodes: Nodes,
    layout: Boxes,
    text_boxes: Pieces,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Nodes {
    /// The root has -1.
    parent_index: Vec<isize>,
    node_name: Vec<usize>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Boxes {
    node_index: Vec<usize>,
    bounds: Vec<Rectangle>,
    /// The values of [`STYLES`]. The box of the document has none.
    styles: Vec<Vec<usize>>,
    /// A box without text has -1.
    text: Vec<isize>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Pieces {
    layout_index: Vec<usize>,
    bounds: Vec<Rectangle>,
    /// The position in the text of the box, in units of UTF-16.
    start: Vec<usize>,
    length: Vec<usize>,
}

#[derive(Clone, Copy, Deserialize)]
struct Rectangle {
    left: f64,
    top: f64,
    width: f64,
    height: f64,
}

impl Rectangle {
    fn right(self) -> f64 {
        self.left + self.width
    }
}

/// A node with its box.
struct Element<'a> {
    node: usize,
    name: &'a str,
    bounds: Rectangle,
    is_inline: bool,
    clips: bool,
}

impl Snapshot {
    /// Returns the blocks of the page's content, in a window of this width.
    pub(crate) fn blocks(&self, window_width: f64) -> Result<Vec<Block>> {
        let document = self.documents.first().context("no document")?;
        let elements = self.elements(document);
        let parent = |node: &usize| usize::try_from(document.nodes.parent_index[*node]).ok();

        let mut blocks = BTreeMap::<usize, Block>::new();
        let pieces = &document.text_boxes;
        for (piece, bounds) in pieces.bounds.iter().enumerate() {
            let node = document.layout.node_index[pieces.layout_index[piece]];
            let ancestors = successors(parent(&node), parent);
            let ancestors = Vec::from_iter(ancestors.filter_map(|node| elements.get(&node)));
            if !ancestors.iter().any(|element| element.name == "MAIN") {
                continue;
            }

            let container = ancestors.iter().find(|element| !element.is_inline);
            let container = container.context("a text is in no block")?;
            let block = blocks.entry(container.node).or_default();
            block.width = container.bounds.width;
            block.is_code = ancestors.iter().any(|element| element.name == "PRE");
            if bounds.top + bounds.height / 2.0 > block.bottom {
                block.lines += 1;
                block.bottom = bounds.top + bounds.height;
                block.text.push(' ');
            }

            let text = self.text(document, piece);
            block.text += &text;
            // A space at the end of a wrapped line may hang over the edge.
            if text.trim().is_empty() {
                continue;
            }
            let clipping = ancestors.iter().filter(|element| element.clips);
            let edges = clipping.map(|element| element.bounds.right());
            let edge = edges.fold(window_width, f64::min);
            block.hidden_width = block.hidden_width.max(bounds.right() - edge);
        }
        Ok(blocks.into_values().collect())
    }

    /// Returns the nodes that have a box, by their index.
    fn elements(&self, document: &Document) -> HashMap<usize, Element<'_>> {
        let boxes = &document.layout;
        let mut elements = HashMap::new();
        for (index, &node) in boxes.node_index.iter().enumerate() {
            let [display, overflow] = boxes.styles[index][..] else {
                continue;
            };
            let is_inline = self.strings[display] == "inline";
            elements.entry(node).or_insert(Element {
                node,
                name: &self.strings[document.nodes.node_name[node]],
                bounds: boxes.bounds[index],
                is_inline,
                clips: !is_inline && self.strings[overflow] != "visible",
            });
        }
        elements
    }

    fn text(&self, document: &Document, piece: usize) -> String {
        let pieces = &document.text_boxes;
        let Ok(string) = usize::try_from(document.layout.text[pieces.layout_index[piece]]) else {
            return String::new();
        };
        let units = self.strings[string].encode_utf16();
        let units = units.skip(pieces.start[piece]).take(pieces.length[piece]);
        String::from_utf16_lossy(&Vec::from_iter(units))
    }
}
