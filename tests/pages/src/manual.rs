//! The pages of the manual, and the checks that need no hosts.

use std::fs;

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::output;
use crate::page::{self, Action, Page, Step, Test};

const OPERATOR_PAGES: &str = "tests/kubernetes/lab/pages.sh";

pub(crate) fn path(language: &str, name: &str) -> String {
    format!("docs/{language}/{name}.md")
}

pub(crate) fn list() -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir("docs/en").context("run this in the root of the repository")? {
        let file = entry?.file_name();
        names.extend(
            file.to_string_lossy()
                .strip_suffix(".md")
                .map(str::to_owned),
        );
    }
    names.sort();
    Ok(names)
}

pub(crate) fn read(language: &str, name: &str) -> Result<Page> {
    let path = path(language, name);
    let text = fs::read_to_string(&path).with_context(|| format!("failed to read {path}"))?;
    page::parse(&text).map_err(|error| anyhow!("{path}:{error:#}"))
}

/// Checks that no commands of a page go untested without a reason, and that both languages agree.
pub(crate) fn check(name: &str) -> Result<()> {
    let english = read("en", name)?;
    check_coverage(&english).map_err(|error| anyhow!("{}:{error}", path("en", name)))?;

    if english.test == Test::Kubernetes {
        let is_listed = output::contains_words(&fs::read_to_string(OPERATOR_PAGES)?, name);
        ensure!(is_listed, "{OPERATOR_PAGES} does not run {name}.md");
    }

    let chinese = read("zh", name)?;
    ensure!(
        english.test == chinese.test,
        "the languages of {name}.md declare different tests"
    );
    if let Some(index) = find_first_difference(&english.steps, &chinese.steps) {
        let place = |language: &str, page: &Page| match page.steps.get(index) {
            Some(step) => format!("{}:{}", path(language, name), step.line),
            None => format!("the end of {}", path(language, name)),
        };
        bail!(
            "{} and {} differ in their commands, outputs or comments for the test",
            place("en", &english),
            place("zh", &chinese)
        );
    }
    Ok(())
}

fn check_coverage(page: &Page) -> Result<()> {
    for step in &page.steps {
        ensure!(
            page.test != Test::Undeclared || matches!(step.action, Action::Skip { .. }),
            "{}: the page needs `test: SET-UP`, or the block `not tested: REASON`",
            step.line
        );
        let expected = &step.options.expected;
        for demand in &expected.demands {
            let is_shown = output::contains_words(&expected.lines.join("\n"), demand);
            ensure!(
                is_shown,
                "{}: the page does not show the demanded `{demand}`",
                step.line
            );
        }
    }
    Ok(())
}

fn find_first_difference(left: &[Step], right: &[Step]) -> Option<usize> {
    let comparable = |step: &Step| Step {
        line: 0,
        text: strip_comments(&step.text),
        ..step.clone()
    };
    (0..left.len().max(right.len()))
        .find(|&index| left.get(index).map(comparable) != right.get(index).map(comparable))
}

/// Comments in commands and files are translated.
fn strip_comments(text: &str) -> String {
    let code = text
        .lines()
        .filter(|line| !line.trim_start().starts_with("# "));
    let code = code.map(|line| line.split(" # ").next().unwrap_or(line).trim_end());
    code.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Page {
        page::parse(text).unwrap()
    }

    #[test]
    fn commands_need_a_test_or_a_reason() {
        let block = "```sh\ntrue\n```";
        assert!(check_coverage(&parse(block)).is_err());
        for comment in ["test: hosts", "not tested: why", "page not tested: why"] {
            check_coverage(&parse(&format!("<!-- {comment} -->\n{block}"))).unwrap();
        }
    }

    #[test]
    fn languages_may_differ_only_in_prose_and_in_the_comments_of_blocks() {
        let english = "<!-- retry -->\n```sh\nls  # list\n```\n```text\n1 file\n```\n";
        let differs = |other: &str| {
            find_first_difference(&parse(english).steps, &parse(other).steps).is_some()
        };

        assert!(!differs(&format!(
            "文字\n{}",
            english.replace("list", "列出")
        )));
        assert!(differs(&english.replace("ls ", "ls -l")));
        assert!(differs(&english.replace("1 file", "2 file")));
        assert!(differs(&english.replace("<!-- retry -->", "")));
        assert!(differs(&english.repeat(2)));
    }
}
