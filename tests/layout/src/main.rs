//! Checks that in no crate below the current directory the top modules import each other in a cycle.
//!
//! It reads the sources as text, so it needs no compilation of them. Tests and comments do not count. A name that the crate's root
//! exports counts as the module that it comes from.

mod imports;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

use imports::Source;

fn main() -> io::Result<ExitCode> {
    let files = list_files(Path::new("."))?;
    let manifests = files.iter().filter(|file| file.ends_with("Cargo.toml"));
    let (mut checked, mut failed) = (0, false);
    for directory in manifests.filter_map(|manifest| manifest.parent()) {
        let sources = read_sources(&directory.join("src"), &files)?;
        checked += usize::from(!sources.is_empty());
        for import in imports::find_cycles(&sources) {
            eprintln!("cycle in {}: {import}", directory.display());
            failed = true;
        }
    }
    if checked == 0 {
        return Err(io::Error::other("found no crate"));
    }
    if failed {
        return Ok(ExitCode::FAILURE);
    }
    eprintln!("the modules of {checked} crates have no cycles");
    Ok(ExitCode::SUCCESS)
}

/// Returns the files below a directory, sorted, without hidden ones and cargo's output.
fn list_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        if name == "target" || name.to_string_lossy().starts_with('.') {
            continue;
        }
        if entry.file_type()?.is_dir() {
            files.extend(list_files(&entry.path())?);
        } else {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

fn read_sources(directory: &Path, files: &[PathBuf]) -> io::Result<Vec<Source>> {
    let mut sources = Vec::new();
    for file in files {
        if let Ok(path) = file.strip_prefix(directory)
            && path.extension().is_some_and(|extension| extension == "rs")
        {
            let text = fs::read_to_string(file)?;
            sources.push(Source::new(&path.to_string_lossy(), &text));
        }
    }
    Ok(sources)
}
