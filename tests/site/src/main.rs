//! Opens each page of the site in Chromium, as wide as a phone and as a desktop, and reports text
//! that is cut off or squeezed.
//!
//! The arguments are the directory of the site and, to check only some pages, their paths in it,
//! such as `en/restore.html`. `SCREENSHOTS` names a directory that gets a picture of each page.

mod browser;
mod snapshot;

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, Result, ensure};

use browser::{Browser, Rendering};
use snapshot::Block;

const BOOKS: [&str; 2] = ["en", "zh"];
/// Files that mdBook adds, and that are no pages of the manual.
const OTHER_FILES: [&str; 2] = ["404.html", "toc.html"];

/// Positions are rounded, so text may seem to pass an edge by this many pixels.
const MAX_HIDDEN_WIDTH: f64 = 1.0;
/// A narrower box has room for only two or three words, or eight Chinese characters.
const MIN_PROSE_WIDTH: f64 = 150.0;
/// A few words, such as the title of a column, may wrap in a narrow box.
const MAX_NARROW_LINES: usize = 3;
const EXCERPT_CHARACTERS: usize = 60;

#[derive(Clone, Copy, PartialEq)]
enum Screen {
    Phone,
    Desktop,
}

impl Screen {
    fn width(self) -> u32 {
        match self {
            Self::Phone => 400,
            Self::Desktop => 1280,
        }
    }
}

struct Site {
    directory: PathBuf,
    /// The paths below the directory.
    pages: Vec<PathBuf>,
    screenshots: Option<PathBuf>,
}

fn main() -> Result<()> {
    let mut arguments = env::args_os().skip(1).map(PathBuf::from);
    let directory = arguments.next().context("usage: SITE [PAGE...]")?;
    let mut site = Site {
        directory: directory.canonicalize().context("no site")?,
        pages: arguments.collect(),
        screenshots: env::var_os("SCREENSHOTS").map(PathBuf::from),
    };
    if site.pages.is_empty() {
        for book in BOOKS {
            let pages = list_pages(&site.directory, Path::new(book))?;
            ensure!(!pages.is_empty(), "the book {book} has no pages");
            site.pages.extend(pages);
        }
        site.pages.sort();
    }

    let rendering = match site.screenshots {
        Some(_) => Rendering::Painted,
        None => Rendering::LayoutOnly,
    };
    let mut browser = Browser::start(rendering)?;
    let mut faults = 0;
    for page in &site.pages {
        browser.open(&site.directory.join(page))?;
        for screen in [Screen::Phone, Screen::Desktop] {
            let checked = check_page(&mut browser, &site, page, screen);
            faults += checked.with_context(|| format!("failed to check {}", page.display()))?;
        }
    }

    ensure!(faults == 0, "{faults} texts are unreadable");
    eprintln!(
        "soak: {} pages are readable at both widths",
        site.pages.len()
    );
    Ok(())
}

/// Returns the pages below a directory of the site. All paths are relative to the site.
fn list_pages(site: &Path, directory: &Path) -> Result<Vec<PathBuf>> {
    let mut pages = Vec::new();
    for entry in fs::read_dir(site.join(directory))? {
        let entry = entry?;
        let path = directory.join(entry.file_name());
        let is_html = path.extension() == Some("html".as_ref());
        if entry.file_type()?.is_dir() {
            pages.extend(list_pages(site, &path)?);
        } else if is_html && !OTHER_FILES.iter().any(|name| path.ends_with(name)) {
            pages.push(path);
        }
    }
    Ok(pages)
}

/// Prints each block of the open page that is unreadable on this screen, and returns their number.
fn check_page(browser: &mut Browser, site: &Site, page: &Path, screen: Screen) -> Result<usize> {
    let width = screen.width();
    let blocks = browser.lay_out(width)?.blocks(width.into())?;
    ensure!(!blocks.is_empty(), "the page shows no text");

    let mut faults = 0;
    for block in &blocks {
        if let Some(fault) = find_fault(block, screen) {
            let words = Vec::from_iter(block.text.split_whitespace()).join(" ");
            let excerpt = String::from_iter(words.chars().take(EXCERPT_CHARACTERS));
            eprintln!("{} at {width} px: {fault}: {excerpt}", page.display());
            faults += 1;
        }
    }

    if let Some(directory) = &site.screenshots {
        let file = directory.join(page).with_extension(format!("{width}.png"));
        fs::create_dir_all(file.parent().unwrap_or(directory))?;
        fs::write(file, browser.take_screenshot()?)?;
    }
    Ok(faults)
}

/// Returns what makes a block unreadable on this screen.
fn find_fault(block: &Block, screen: Screen) -> Option<String> {
    let hidden = block.hidden_width;
    if block.is_code {
        let is_too_wide = screen == Screen::Desktop && hidden > MAX_HIDDEN_WIDTH;
        is_too_wide.then(|| format!("code is {hidden:.0} px wider than its box"))
    } else if hidden > MAX_HIDDEN_WIDTH {
        Some(format!("{hidden:.0} px of text are cut off"))
    } else if block.width < MIN_PROSE_WIDTH && block.lines > MAX_NARROW_LINES {
        let Block { lines, width, .. } = block;
        Some(format!(
            "text is squeezed to {lines} lines of {width:.0} px"
        ))
    } else {
        None
    }
}
