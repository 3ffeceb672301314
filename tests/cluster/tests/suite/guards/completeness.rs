//! Fails for a flag or a listener of the server that has no place in the table.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use super::table::flags_of_page;
use crate::offline::run;

/// The flags of the section "Security" that give a port its own certificate, and reject nothing.
const CERTIFICATE_FLAGS: [&str; 11] = [
    "--cert-file",
    "--key-file",
    "--client-cert-file",
    "--client-key-file",
    "--auto-tls",
    "--peer-cert-file",
    "--peer-key-file",
    "--peer-client-cert-file",
    "--peer-client-key-file",
    "--peer-auto-tls",
    "--self-signed-cert-validity",
];

/// The calls with which the server begins to serve a listener.
const SERVING_CALLS: [&str; 4] = [
    "Acceptor {",
    "ClientListener {",
    "peer_port::serve(",
    "TcpListener::bind(",
];

/// The files below `server/src` with such calls. Add one only with its listener in `setups`.
const SERVING_FILES: [&str; 7] = [
    // It only copies bytes, and has no guards.
    "command/gateway.rs",
    "command/port.rs",
    "serve/client_ports.rs",
    "serve/member.rs",
    "serve/peer_port.rs",
    "serve/repair.rs",
    "serve/switch.rs",
];

fn read_help(command: &[&str]) -> Result<String> {
    let output = run(&[command, &["--help"]].concat())?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

/// Returns the flags at the beginnings of lines.
fn listed_flags(help: &str) -> impl Iterator<Item = &str> {
    let words = help
        .lines()
        .filter_map(|line| line.split_whitespace().next());
    words.filter_map(|word| {
        word.split(['[', '='])
            .next()
            .filter(|word| word.starts_with("--"))
    })
}

#[test]
fn the_page_names_each_flag_of_a_listener_or_a_guard() -> Result<()> {
    let member = read_help(&[])?;
    let proxy = read_help(&["grpc-proxy", "start"])?;
    let mut sections = member.split("\n\n");
    let security = sections.find(|section| section.starts_with("Security:"));
    let mut required = BTreeSet::from_iter(listed_flags(security.unwrap_or_default()));
    ensure!(required.contains("--host-whitelist"), "{member}");

    let opens_port = |flag: &&str| flag.starts_with("--listen-") || flag.ends_with("-addr");
    required.extend(listed_flags(&member).filter(opens_port));
    required.extend(listed_flags(&proxy).filter(opens_port));
    let backup = read_help(&["backup"])?;
    required.extend(listed_flags(&backup).filter(opens_port));
    ensure!(required.contains("--metrics-addr"), "{proxy}");

    let named = flags_of_page();
    required.retain(|flag| !named.contains(flag) && !CERTIFICATE_FLAGS.contains(flag));
    ensure!(
        required.is_empty(),
        "docs/en/guards.md has no row or column for {required:?}"
    );
    Ok(())
}

/// Adds the files below `directory` that serve a listener, except in their tests.
fn find_serving_files(root: &Path, directory: &Path, found: &mut BTreeSet<String>) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            find_serving_files(root, &path, found)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path)?;
            let code = text.split("\nmod tests {").next().unwrap_or_default();
            if SERVING_CALLS.iter().any(|call| code.contains(call)) {
                found.insert(path.strip_prefix(root)?.display().to_string());
            }
        }
    }
    Ok(())
}

#[test]
fn the_table_knows_each_file_that_serves_a_listener() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../server/src");
    let mut found = BTreeSet::new();
    find_serving_files(&root, &root, &mut found)?;
    ensure!(
        found == BTreeSet::from(SERVING_FILES.map(str::to_owned)),
        "listeners are served by {found:?}; give a new one a column of docs/en/guards.md"
    );
    Ok(())
}
