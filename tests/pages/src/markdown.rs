//! Finds the code blocks, comments and headings of a Markdown page.

use anyhow::{Result, bail};

pub(crate) enum Element<'a> {
    /// A comment that has a line to itself.
    Comment(&'a str),
    Block {
        language: &'a str,
        text: String,
    },
    Heading,
}

/// Returns the elements, each with the number of its first line.
pub(crate) fn read(page: &str) -> Result<Vec<(usize, Element<'_>)>> {
    let mut elements = Vec::new();
    let mut lines = (1..).zip(page.lines());
    while let Some((number, line)) = lines.next() {
        // A block can be in a list or in a quotation.
        let content = line.trim_start_matches([' ', '>']);
        let indent = line.len() - content.len();

        if let Some(language) = content.strip_prefix("```") {
            let mut text = String::new();
            loop {
                let Some((_, line)) = lines.next() else {
                    bail!("{number}: the block has no end")
                };
                if line.trim_start_matches([' ', '>']) == "```" {
                    break;
                }
                text.push_str(line.get(indent..).unwrap_or_default());
                text.push('\n');
            }
            elements.push((number, Element::Block { language, text }));
        } else if let Some(comment) = content.strip_prefix("<!--") {
            let Some(comment) = comment.strip_suffix("-->") else {
                bail!("{number}: a comment must have one line to itself")
            };
            elements.push((number, Element::Comment(comment.trim())));
        } else if content.contains("```") {
            bail!("{number}: a block must begin on a line of its own");
        } else if line.starts_with('#') {
            elements.push((number, Element::Heading));
        }
    }
    Ok(elements)
}
