//! The rows and the columns of the table, and its cells as the manual has them.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};

const ENGLISH: &str = include_str!("../../../../../docs/en/guards.md");
const CHINESE: &str = include_str!("../../../../../docs/zh/guards.md");
/// The table follows this line.
const MARKER: &str = "<!-- tests/cluster/tests/suite/guards.rs runs each cell -->";
/// The cells of a row follow its title and its flags.
const LEADING_COLUMNS: usize = 2;

/// A row. One that is missing in `ALL` is dead code, which the build reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Guard {
    TrustedCa,
    Revocation,
    AllowedNames,
    Address,
    MinVersion,
    MaxVersion,
    CipherSuites,
    HandshakeTimeout,
    HeaderSize,
    RequestBudget,
    Host,
    Origin,
    Gateway,
    Profiles,
    Reads,
    Renewals,
    Offers,
}

impl Guard {
    pub(super) const ALL: [Self; 17] = [
        Self::TrustedCa,
        Self::Revocation,
        Self::AllowedNames,
        Self::Address,
        Self::MinVersion,
        Self::MaxVersion,
        Self::CipherSuites,
        Self::HandshakeTimeout,
        Self::HeaderSize,
        Self::RequestBudget,
        Self::Host,
        Self::Origin,
        Self::Gateway,
        Self::Profiles,
        Self::Reads,
        Self::Renewals,
        Self::Offers,
    ];

    fn title(self) -> &'static str {
        match self {
            Self::TrustedCa => "requires a certificate of a trusted CA",
            Self::Revocation => "rejects a revoked certificate",
            Self::AllowedNames => "rejects a certificate with other names",
            Self::Address => "rejects a certificate for another address",
            Self::MinVersion => "rejects an older TLS",
            Self::MaxVersion => "rejects a newer TLS",
            Self::CipherSuites => "rejects other cipher suites",
            Self::HandshakeTimeout => "closes a connection that begins no handshake",
            Self::HeaderSize => "rejects oversized headers",
            Self::RequestBudget => "limits the memory of incomplete requests",
            Self::Host => "rejects HTTP without TLS for other hosts",
            Self::Origin => "lets no other origin read a response",
            Self::Gateway => "serves no JSON gateway if it is disabled",
            Self::Profiles => "serves no profiles unless they are enabled",
            Self::Reads => "serves no key without a user",
            Self::Renewals => "renews no lease with keys without a user",
            Self::Offers => "accepts no repair without a certificate",
        }
    }

    pub(super) fn needs_authentication(self) -> bool {
        matches!(self, Self::Reads | Self::Renewals | Self::Offers)
    }
}

/// A kind of port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Column {
    Client,
    Metrics,
    Peer,
    Proxy,
    Waiting,
    Passthrough,
    Repair,
}

impl Column {
    pub(super) const ALL: [Self; 7] = [
        Self::Client,
        Self::Metrics,
        Self::Peer,
        Self::Proxy,
        Self::Waiting,
        Self::Passthrough,
        Self::Repair,
    ];

    fn title(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Metrics => "metrics",
            Self::Peer => "peer",
            Self::Proxy => "proxy",
            Self::Waiting => "waiting member",
            Self::Passthrough => "waiting, TLS passes",
            Self::Repair => "under repair",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cell {
    Enforced,
    NotEnforced,
    /// The request reaches another member, whose flags decide.
    LeftToOthers,
    /// The port does not serve what the guard protects.
    Absent,
}

impl Cell {
    /// Reads a cell in either language, without the number of its note.
    fn parse(text: &str) -> Result<Self> {
        Ok(match text.trim_end_matches(['¹', '²', '³', ' ']) {
            "yes" | "是" => Self::Enforced,
            "no" | "否" => Self::NotEnforced,
            "others" | "其他成员" => Self::LeftToOthers,
            "–" => Self::Absent,
            _ => bail!("{text:?} is not a cell"),
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Table {
    cells: BTreeMap<(Guard, Column), Cell>,
    flags: BTreeMap<Guard, Vec<&'static str>>,
}

impl Table {
    /// Reads the table, which must have exactly the rows and the columns of the test, and the same
    /// content in both languages.
    pub(super) fn read() -> Result<Self> {
        let (header, rows) = split(ENGLISH)?;
        let columns = Column::ALL.map(Column::title);
        ensure!(
            header[LEADING_COLUMNS..] == columns,
            "the columns are {header:?} instead of {columns:?}"
        );
        let titles = Vec::from_iter(rows.iter().map(|row| row[0]));
        let guards = Guard::ALL.map(Guard::title);
        ensure!(
            titles == guards,
            "the rows are {titles:#?} instead of {guards:#?}"
        );

        let table = Self::parse(&rows)?;
        let chinese = Self::parse(&split(CHINESE)?.1).context("the Chinese table")?;
        ensure!(table == chinese, "the Chinese table differs");
        Ok(table)
    }

    fn parse(rows: &[Row]) -> Result<Self> {
        ensure!(rows.len() == Guard::ALL.len(), "{} rows", rows.len());
        let mut table = Self {
            cells: BTreeMap::new(),
            flags: BTreeMap::new(),
        };
        for (guard, row) in Guard::ALL.into_iter().zip(rows) {
            ensure!(
                row.len() == LEADING_COLUMNS + Column::ALL.len(),
                "{row:?} does not have one cell for each column"
            );
            table.flags.insert(guard, flags_in(row[1]).collect());
            for (column, text) in Column::ALL.into_iter().zip(&row[LEADING_COLUMNS..]) {
                table.cells.insert((guard, column), Cell::parse(text)?);
            }
        }
        Ok(table)
    }

    pub(super) fn cell(&self, guard: Guard, column: Column) -> Cell {
        self.cells[&(guard, column)]
    }

    pub(super) fn flags(&self, guard: Guard) -> &[&'static str] {
        &self.flags[&guard]
    }
}

/// Returns the flags that the English page names anywhere.
pub(super) fn flags_of_page() -> Vec<&'static str> {
    flags_in(ENGLISH).collect()
}

fn flags_in(text: &str) -> impl Iterator<Item = &str> {
    let code = text.split('`').skip(1).step_by(2);
    code.filter(|word| word.starts_with("--"))
}

type Row = Vec<&'static str>;

/// Returns the header and the rows of the table in a page.
fn split(page: &'static str) -> Result<(Row, Vec<Row>)> {
    let (_, rest) = page.split_once(MARKER).context("no marker")?;
    let lines = rest.trim_start().lines();
    let lines = lines.take_while(|line| line.starts_with('|'));
    let mut rows = lines.map(|line| line.trim_matches('|').split('|').map(str::trim).collect());
    let header = rows.next().context("no table")?;
    Ok((header, rows.skip(1).collect()))
}
