//! Paths of the binaries under test.

use std::env;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

/// Returns the path of the `metastore` binary: `METASTORE_BIN` if it is set, otherwise the binary in the target
/// directory of this test, preferably of the same profile. The error explains how to build a missing binary.
pub fn metastore_binary() -> Result<PathBuf> {
    if let Some(path) = env::var_os("METASTORE_BIN") {
        let path = PathBuf::from(path);
        if !path.is_file() {
            bail!(
                "METASTORE_BIN names {}, which is not a file",
                path.display()
            );
        }
        return Ok(path);
    }
    let test = env::current_exe().context("where this test's binary is")?;
    let profile = profile_directory(&test).with_context(|| {
        format!(
            "{} is not in a cargo target directory; set METASTORE_BIN",
            test.display()
        )
    })?;
    let target = profile.parent().unwrap_or(profile);
    let mut candidates = vec![profile.join("metastore")];
    candidates.extend(["release", "debug"].map(|name| target.join(name).join("metastore")));
    match candidates.iter().find(|path| path.is_file()) {
        Some(path) => Ok(path.clone()),
        None => bail!(
            "no metastore binary in {}: run `cargo build --bin metastore` first, or set METASTORE_BIN",
            target.display()
        ),
    }
}

/// Returns the path of a binary that `tests/reference/build.sh` builds: `etcd`, `etcdctl`, `etcdutl`, `benchmark`.
pub fn reference_binary(name: &str) -> Result<PathBuf> {
    let directory = cache_directory()?.join("reference");
    let path = directory.join(name);
    if !path.is_file() {
        bail!(
            "no {name} in {}: run tests/reference/build.sh first",
            directory.display()
        );
    }
    Ok(path)
}

/// Returns the path of `metastore` of the release that upgrade tests start from; `tests/released/build.sh` builds it.
pub fn released_binary() -> Result<PathBuf> {
    binary_of_release("4545dd4")
}

/// Returns the path of `metastore` of a released commit.
pub fn binary_of_release(commit: &str) -> Result<PathBuf> {
    let path = cache_directory()?.join(format!("released/{commit}/metastore"));
    if !path.is_file() {
        bail!(
            "no {}: run tests/released/build.sh {commit} first",
            path.display()
        );
    }
    Ok(path)
}

/// Returns the directory where the scripts store what they build, as defined in `scripts/environment.sh`.
pub fn cache_directory() -> Result<PathBuf> {
    if let Some(path) = env::var_os("METASTORE_CACHE") {
        return Ok(PathBuf::from(path));
    }
    if let Some(path) = env::var_os("XDG_CACHE_HOME") {
        return Ok(PathBuf::from(path).join("metastore"));
    }
    let home =
        env::var_os("HOME").context("neither METASTORE_CACHE, XDG_CACHE_HOME nor HOME is set")?;
    Ok(PathBuf::from(home).join(".cache/metastore"))
}

/// Returns `target/<profile>` for `target/<profile>/deps/<test>`.
fn profile_directory(test: &Path) -> Option<&Path> {
    let directory = test.parent()?;
    if directory.ends_with("deps") || directory.ends_with("examples") {
        directory.parent()
    } else {
        Some(directory)
    }
}
