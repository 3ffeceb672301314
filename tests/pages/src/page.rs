//! Reads the steps of a page: its code blocks, and the comments that say how to run them.
//!
//! `tests/pages/README.md` describes the comments. An unknown comment is an error, so that a typing
//! mistake cannot turn a check off.

use std::mem;

use anyhow::{Context, Result, bail, ensure};

use crate::markdown::{self, Element};
use crate::output::Expected;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Page {
    pub(crate) test: Test,
    pub(crate) steps: Vec<Step>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Test {
    #[default]
    Undeclared,
    /// The page gives a reason why none of its blocks runs.
    Excluded,
    Kubernetes,
    Hosts(Hosts),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Hosts {
    pub(crate) set_up: String,
    pub(crate) count: usize,
    /// Only `make soak` runs the page.
    pub(crate) is_slow: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Step {
    pub(crate) line: usize,
    pub(crate) action: Action,
    /// The commands, or the content of a file.
    pub(crate) text: String,
    pub(crate) options: Options,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Run,
    RunHidden,
    Apply,
    Write {
        path: String,
    },
    Append {
        path: String,
    },
    /// From here on, the output of the commands takes the place of the example.
    Replace {
        example: String,
    },
    Skip {
        reason: String,
    },
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Options {
    /// The hosts that run the step at the same time. None means m1.
    pub(crate) hosts: Vec<String>,
    pub(crate) name: Option<String>,
    pub(crate) mode: Mode,
    pub(crate) must_fail: bool,
    /// Each host puts its own name and address in the place of those of this host.
    pub(crate) written_for: Option<String>,
    /// The page shows the output of this host, which is not among `hosts` in a repeated step.
    pub(crate) shown_host: Option<String>,
    pub(crate) expected: Expected,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Mode {
    #[default]
    Once,
    Retry,
    Background,
}

impl Options {
    pub(crate) fn hosts(&self) -> Vec<&str> {
        if self.hosts.is_empty() {
            return vec!["m1"];
        }
        self.hosts.iter().map(String::as_str).collect()
    }
}

/// Returns the steps of a page. An error begins with the number of its line.
pub(crate) fn parse(text: &str) -> Result<Page> {
    let mut parser = Parser::default();
    for (line, element) in markdown::read(text)? {
        parser.line = line;
        parser.add(element).with_context(|| line)?;
    }
    parser
        .check_nothing_is_pending()
        .with_context(|| parser.line)?;
    Ok(parser.page)
}

#[derive(Default)]
struct Parser {
    page: Page,
    line: usize,
    /// What the comments have said about the next block.
    options: Options,
    action: Option<Action>,
    is_adapted: bool,
    /// A `text` block here is the output of the last step.
    can_take_output: bool,
}

impl Parser {
    fn add(&mut self, element: Element<'_>) -> Result<()> {
        match element {
            Element::Comment(comment) => self.add_comment(comment),
            Element::Block { language, text } => self.add_block(language, text),
            Element::Heading => {
                self.can_take_output = false;
                self.check_nothing_is_pending()
            }
        }
    }

    fn check_nothing_is_pending(&self) -> Result<()> {
        let is_pending = self.action.is_some() || self.is_adapted;
        ensure!(
            !is_pending && self.options == Options::default(),
            "a comment before this line has no block to which it applies"
        );
        Ok(())
    }

    fn add_comment(&mut self, comment: &str) -> Result<()> {
        let (key, value) = comment.split_once(": ").unwrap_or((comment, ""));
        let text = value.to_owned();
        match (key, value) {
            ("retry", "") => self.options.mode = Mode::Retry,
            ("background", "") => self.options.mode = Mode::Background,
            ("fails", "") => self.options.must_fail = true,
            ("adapt", "") => self.is_adapted = true,
            ("interrupt", "") => self.add_step(Action::RunHidden, "interrupt_background".into()),
            ("output", "any order") => self.options.expected.is_unordered = true,
            ("output", "not shown") => self.options.expected.lines = vec!["…".into()],
            // The examples of such a page come from the sources.
            _ if key.starts_with("Generated from ") => self.page.test = Test::Excluded,
            _ if is_for_other_tools(key, value) => {}
            (_, "") => bail!("unknown comment: {comment}"),
            ("test", _) => self.page.test = parse_test(value)?,
            ("page not tested", _) => self.page.test = Test::Excluded,
            ("on", _) => self.options.hosts = parse_hosts(value)?,
            ("name", _) => self.options.name = Some(text),
            ("demand", _) => self.options.expected.demands.push(text),
            ("file", _) => self.action = Some(Action::Write { path: text }),
            ("append", _) => self.action = Some(Action::Append { path: text }),
            ("not tested", _) => self.action = Some(Action::Skip { reason: text }),
            // tests/kubeadm runs these blocks.
            ("kubeadm", _) => {
                self.action = Some(Action::Skip {
                    reason: comment.into(),
                })
            }
            ("meanwhile", _) => self.add_step(Action::RunHidden, text),
            ("replace", _) => {
                let (example, command) = value
                    .split_once(" with ")
                    .context("expected `replace: TEXT with COMMAND`")?;
                self.add_step(
                    Action::Replace {
                        example: example.into(),
                    },
                    command.into(),
                );
            }
            ("repeat", _) => self.repeat(value)?,
            _ => bail!("unknown comment: {comment}"),
        }
        Ok(())
    }

    fn add_block(&mut self, language: &str, text: String) -> Result<()> {
        let can_take_output = mem::take(&mut self.can_take_output);
        let is_manifest = language == "yaml" && text.starts_with("apiVersion:");
        let action = match (self.action.take(), language) {
            (_, "bash" | "shell" | "console") => bail!("a block of commands begins with ```sh"),
            (Some(action), _) => action,
            (None, "sh") => Action::Run,
            (None, _) if is_manifest && self.page.test == Test::Kubernetes => Action::Apply,
            (None, "text") if can_take_output => return self.add_output(&text),
            (None, _) => return self.check_nothing_is_pending(),
        };

        let has_output = language == "sh" || action == Action::Apply;
        self.add_step(action, text);
        self.can_take_output = has_output;
        Ok(())
    }

    fn add_output(&mut self, text: &str) -> Result<()> {
        self.check_nothing_is_pending()
            .context("comments stand before the commands")?;
        let step = self
            .page
            .steps
            .last_mut()
            .context("an output without commands")?;
        let expected = &mut step.options.expected;
        ensure!(
            expected.lines.is_empty(),
            "the output is shown, although a comment denies it"
        );
        expected.lines = text.lines().map(str::to_owned).collect();
        Ok(())
    }

    fn add_step(&mut self, action: Action, text: String) {
        let mut options = mem::take(&mut self.options);
        options.shown_host = Some(options.hosts()[0].to_owned());
        if mem::take(&mut self.is_adapted) {
            options.written_for.clone_from(&options.shown_host);
        }
        self.page.steps.push(Step {
            line: self.line,
            action,
            text,
            options,
        });
        self.can_take_output = false;
    }

    /// Adds the named steps again, for one host after the other.
    fn repeat(&mut self, value: &str) -> Result<()> {
        self.check_nothing_is_pending()?;
        let (names, hosts) = value
            .split_once(" on ")
            .context("expected `repeat: NAME... on HOST...`")?;
        for host in parse_hosts(hosts)? {
            for name in names.split_whitespace() {
                let is_named = |step: &&Step| step.options.name.as_deref() == Some(name);
                let step = self.page.steps.iter().find(is_named);
                let mut step = step
                    .with_context(|| format!("no step is named {name}"))?
                    .clone();
                step.options.hosts = vec![host.clone()];
                self.page.steps.push(step);
            }
        }
        self.can_take_output = false;
        Ok(())
    }
}

/// Some comments say that a part of the page is generated, or that a test in Rust reads it.
fn is_for_other_tools(key: &str, value: &str) -> bool {
    value.starts_with("generated ") || key.starts_with("end of ") || key.contains(".rs ")
}

fn parse_test(value: &str) -> Result<Test> {
    if value == "kubernetes" {
        return Ok(Test::Kubernetes);
    }
    let mut words = value.split(", ");
    let set_up = words.next().unwrap_or_default().replace('-', "_");
    let mut hosts = Hosts {
        set_up,
        count: 3,
        is_slow: false,
    };
    for word in words {
        match word {
            "only m1" => hosts.count = 1,
            "with m4" => hosts.count = 4,
            "slow" => hosts.is_slow = true,
            _ => bail!("expected `only m1`, `with m4` or `slow`, not `{word}`"),
        }
    }
    Ok(Test::Hosts(hosts))
}

fn parse_hosts(value: &str) -> Result<Vec<String>> {
    let hosts: Vec<String> = value.split_whitespace().map(str::to_owned).collect();
    for host in &hosts {
        ensure!(
            matches!(host.as_str(), "m1" | "m2" | "m3" | "m4"),
            "unknown host: {host}"
        );
    }
    Ok(hosts)
}

#[cfg(test)]
mod tests;
