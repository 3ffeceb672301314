use std::process::Command;

use super::*;
use crate::page;
use crate::shell::Directory;

/// Runs a page in one shell of this machine.
fn run(text: &str) -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let path = scratch.path();
    let mut bash = Command::new("bash");
    bash.current_dir(path);
    let shell = Shell::start(
        bash,
        Directory {
            path: path.into(),
            path_in_shell: path.into(),
        },
    )?;

    let mut runner = Runner {
        shells: BTreeMap::from([("m1".into(), shell)]),
        last_output: path.join("last-output"),
        step_timeout: Duration::from_secs(120),
        shows_outputs: false,
        replacements: BTreeMap::new(),
    };
    runner.run("page.md", &page::parse(text)?.steps)
}

fn block(commands: &str, output: &str) -> String {
    format!("```sh\n{commands}\n```\n```text\n{output}\n```\n")
}

fn error(text: &str) -> String {
    run(text).unwrap_err().to_string()
}

#[test]
fn the_first_command_that_fails_ends_the_page() {
    for commands in ["false\ntrue", "f() { false; true; }; f", "a=$(false)\ntrue"] {
        assert!(error(&block(commands, "")).starts_with("page.md:1 on m1: exit code 1"));
    }
}

#[test]
fn a_report_has_the_real_and_the_expected_output() {
    let report = error(&block("echo green >&2", "blue"));
    assert!(
        report.ends_with("$ echo green >&2\ngreen\n── the page shows:\nblue"),
        "{report}"
    );
}

#[test]
fn the_shell_keeps_its_variables_after_an_expected_failure() {
    run(&format!(
        "<!-- fails -->\n{}{}",
        block("a=b; false", ""),
        block("echo $a", "b")
    ))
    .unwrap();
    assert!(error(&format!("<!-- fails -->\n{}", block("true", ""))).contains("did not fail"));
}

#[test]
fn a_block_is_retried_until_it_has_the_output() {
    run(&format!(
        "<!-- retry -->\n{}",
        block("a+=x; [ $a != x ]; echo $a", "xxx")
    ))
    .unwrap();
}

#[test]
fn a_real_value_takes_the_place_of_an_example() {
    let uses_example = block("[ ID = real ] && echo real", "ID");
    run(&format!(
        "<!-- replace: ID with echo real -->\n{uses_example}"
    ))
    .unwrap();
}

#[test]
fn a_step_for_a_host_that_the_page_lacks_fails() {
    assert!(error(&format!("<!-- on: m4 -->\n{}", block("true", ""))).contains("hosts"));
}

#[test]
fn a_host_adapts_only_its_own_lines() {
    let text = "NAME=m1\nURL=https://10.0.0.1:2379\nALL=m1,m2\nOTHER=10.0.0.10 vm1\n";
    let adapted = "NAME=m3\nURL=https://10.0.0.3:2379\nALL=m1,m2\nOTHER=10.0.0.10 vm1\n";
    assert_eq!(adapt(text, "m1", "m3"), adapted);
}
