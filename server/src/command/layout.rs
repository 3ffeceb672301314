//! Fits the tables of `metastore top` and `metastore status` into the width and height of a
//! terminal. It shortens names that are too wide, and leaves out rows at the end of a table.

use std::io;

use rustix::termios::tcgetwinsize;

/// The width of the tables if the output is a file or a pipe.
const PIPE_COLUMNS: usize = 160;
/// The number of spaces between two cells.
const GAP: usize = 2;
/// Names are not shortened below this width.
const MIN_NAME_WIDTH: usize = 8;
/// The number of lines above the rows of a table: an empty line and the headings.
const HEAD_ROWS: usize = 2;

/// How the live view of `top` highlights a line.
#[derive(Clone, Copy)]
pub(super) enum Style {
    Plain,
    Summary,
    Heading,
    Warning,
}

impl Style {
    pub(super) fn line(self, text: String) -> Line {
        Line { style: self, text }
    }
}

pub(super) struct Line {
    pub(super) style: Style,
    pub(super) text: String,
}

/// A table whose first columns contain names, which are aligned left and can be shortened. The
/// other columns contain figures, which are aligned right.
pub(super) struct Table {
    /// The number of columns that contain names.
    name_count: usize,
    /// The first row has the headings.
    rows: Vec<(Style, Vec<String>)>,
}

impl Table {
    pub(super) fn new(names: &[&str], figures: &[&str]) -> Self {
        let headings = names.iter().chain(figures).map(|&heading| heading.into());
        Self {
            name_count: names.len(),
            rows: vec![(Style::Heading, headings.collect())],
        }
    }

    pub(super) fn push(&mut self, style: Style, cells: Vec<String>) {
        self.rows.push((style, cells));
    }

    fn row_count(&self) -> usize {
        self.rows.len() - 1
    }

    /// Keeps the first `count` rows, and says in the heading how many there were.
    fn truncate(&mut self, count: usize) {
        let all = self.row_count();
        if count < all {
            self.rows[0].1[0] += &format!(" ({count} of {all})");
            self.rows.truncate(1 + count);
        }
    }

    /// Returns the width of the widest cell in each column.
    fn widths(&self) -> Vec<usize> {
        let mut widths = vec![0; self.rows[0].1.len()];
        for (_, cells) in &self.rows {
            for (widest, cell) in widths.iter_mut().zip(cells) {
                *widest = width(cell).max(*widest);
            }
        }
        widths
    }

    /// Returns the rows as lines that are `columns` characters wide. The lines are wider if the
    /// names would otherwise become too short.
    fn lines(&self, columns: usize) -> Vec<Line> {
        // The last column of names gets any spare width. If the table is too wide, the widest
        // column of names loses one character at a time.
        let mut widths = self.widths();
        widths[self.name_count - 1] += columns.saturating_sub(line_width(&widths));
        for _ in columns..line_width(&widths) {
            match widths[..self.name_count].iter_mut().max() {
                Some(widest) if *widest > MIN_NAME_WIDTH => *widest -= 1,
                _ => break,
            }
        }

        let cell = |(at, text): (usize, &String)| {
            let text = shorten(text, widths[at]);
            let padding = " ".repeat(widths[at] - width(&text));
            if at < self.name_count {
                text + &padding
            } else {
                padding + &text
            }
        };
        let line = |(style, cells): &(Style, Vec<String>)| {
            let cells: Vec<_> = cells.iter().enumerate().map(&cell).collect();
            style.line(cells.join(&" ".repeat(GAP)))
        };
        self.rows.iter().map(line).collect()
    }
}

/// Returns the columns and rows of standard output, if it is a terminal that knows them.
pub(super) fn terminal_size() -> Option<(usize, usize)> {
    let size = tcgetwinsize(io::stdout()).ok()?;
    let columns = usize::from(size.ws_col);
    let rows = usize::from(size.ws_row);
    (rows > 0 && columns > 0).then_some((columns, rows))
}

/// Returns the width of tables on standard output.
pub(super) fn output_columns() -> usize {
    terminal_size().map_or(PIPE_COLUMNS, |(columns, _)| columns)
}

/// Returns the lines of all tables that have rows, within `columns` and `rows`. All tables get the
/// same width, and an empty line precedes each.
pub(super) fn arrange(mut tables: Vec<Table>, columns: usize, rows: usize) -> Vec<Line> {
    let counts = share_rows(&tables, rows);
    for (table, count) in tables.iter_mut().zip(counts) {
        table.truncate(count);
    }
    tables.retain(|table| table.row_count() > 0);

    let widest = tables.iter().map(|table| line_width(&table.widths())).max();
    let mut lines = Vec::new();
    for table in &tables {
        lines.push(Style::Plain.line(String::new()));
        lines.extend(table.lines(columns.min(widest.unwrap_or(0))));
    }
    lines
}

/// Divides the `remaining` lines, and returns how many rows each table gets. The tables take turns,
/// and the first table has two turns in each round.
fn share_rows(tables: &[Table], mut remaining: usize) -> Vec<usize> {
    let mut counts = vec![0; tables.len()];
    let rounds = tables.iter().map(Table::row_count).max().unwrap_or(0);
    // In each round, `at` is first 0 and then the index of every table.
    for at in (0..rounds).flat_map(|_| std::iter::once(0).chain(0..tables.len())) {
        // The first row of a table also needs the lines above it.
        let needed = if counts[at] == 0 { HEAD_ROWS + 1 } else { 1 };
        if counts[at] < tables[at].row_count() && needed <= remaining {
            counts[at] += 1;
            remaining -= needed;
        }
    }
    counts
}

fn line_width(widths: &[usize]) -> usize {
    widths.iter().sum::<usize>() + GAP * (widths.len() - 1)
}

/// Replaces the middle of a text that is too wide with an ellipsis. Both ends stay, because a key
/// of Kubernetes begins with its resource and ends with its name.
pub(super) fn shorten(text: &str, columns: usize) -> String {
    if width(text) <= columns {
        return text.to_owned();
    }

    let available = columns.saturating_sub(1);
    let start = &text[..fitting_len(text.chars(), available.div_ceil(2))];
    let end_len = fitting_len(text.chars().rev(), available - width(start));
    format!("{start}…{}", &text[text.len() - end_len..])
}

/// Returns the number of bytes of the first characters that fit into `columns`.
fn fitting_len(characters: impl Iterator<Item = char>, columns: usize) -> usize {
    let mut used = 0;
    let fitting = characters.take_while(|character| {
        used += character_width(*character);
        used <= columns
    });
    fitting.map(char::len_utf8).sum()
}

fn width(text: &str) -> usize {
    text.chars().map(character_width).sum()
}

/// Returns the columns that a character takes. Terminals give two columns to East Asian characters
/// and emoji, whose main ranges are listed here.
fn character_width(character: char) -> usize {
    match u32::from(character) {
        0x1100..=0x115f | 0x2e80..=0xa4cf | 0xac00..=0xd7a3 | 0xf900..=0xfaff => 2,
        0xff01..=0xff60 | 0x1_f300.. => 2,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(heading: &str, name: &str, rows: usize) -> Table {
        let mut table = Table::new(&[heading], &["N"]);
        for row in 0..rows {
            table.push(Style::Plain, vec![name.to_owned(), row.to_string()]);
        }
        table
    }

    fn tables() -> Vec<Table> {
        vec![
            table("A", "/registry/pods/default/web-1", 9),
            table("EMPTY", "", 0),
            table("B", "/应用/配置/生产环境/数据库", 9),
            table("C", "c", 1),
        ]
    }

    #[test]
    fn tables_share_the_rows_and_long_names_lose_their_middle() {
        let lines = arrange(tables(), 20, 13).into_iter();
        assert_eq!(
            lines.map(|line| line.text + "\n").collect::<String>(),
            "
A (4 of 9)         N
/registr…lt/web-1  0
/registr…lt/web-1  1
/registr…lt/web-1  2
/registr…lt/web-1  3

B (2 of 9)         N
/应用/配…/数据库   0
/应用/配…/数据库   1

C                  N
c                  0
"
        );
    }

    #[test]
    fn tables_fit_any_size_that_has_room_for_short_names() {
        for (columns, rows) in (0..40).flat_map(|columns| (0..30).map(move |rows| (columns, rows)))
        {
            let lines = arrange(tables(), columns, rows);
            let max_width = columns.max(MIN_NAME_WIDTH + GAP + 1);
            assert!(lines.len() <= rows, "{columns} {rows}");
            let fits = |line: &Line| width(&line.text) <= max_width;
            assert!(lines.iter().all(fits), "{columns} {rows}");
        }
    }
}
