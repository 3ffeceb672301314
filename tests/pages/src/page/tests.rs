use super::*;

const BLOCK: &str = "```sh\ntrue\n```\n";

fn steps(text: &str) -> Vec<Step> {
    parse(text).unwrap().steps
}

#[test]
fn a_block_in_a_list_has_its_line_its_hosts_and_its_output() {
    let page = parse(
        "<!-- test: cluster, with m4 -->
1. Run:

   <!-- on: m2 m4 -->
   ```sh
   # A comment, and no heading.
   echo a \\
     b
   ```

   It prints:

   ```text
   a b
   ```",
    )
    .unwrap();

    let hosts = Hosts {
        set_up: "cluster".into(),
        count: 4,
        is_slow: false,
    };
    assert_eq!(page.test, Test::Hosts(hosts));
    let [step] = &page.steps[..] else {
        panic!("{page:?}")
    };
    assert_eq!(step.line, 5);
    assert_eq!(step.text, "# A comment, and no heading.\necho a \\\n  b\n");
    assert_eq!(step.options.hosts(), ["m2", "m4"]);
    assert_eq!(step.options.expected.lines, ["a b"]);
}

#[test]
fn text_after_a_heading_or_another_block_is_no_output() {
    for between in ["## Next", "```ini\na=b\n```", "<!-- meanwhile: true -->"] {
        let steps = steps(&format!("{BLOCK}{between}\n```text\na\n```"));
        assert!(
            steps
                .iter()
                .all(|step| step.options.expected.lines.is_empty()),
            "{between}"
        );
    }
}

#[test]
fn comments_apply_to_one_block() {
    let steps = steps(&format!(
        "<!-- not tested: why -->\n<!-- retry -->\n{BLOCK}{BLOCK}"
    ));
    assert_eq!(
        steps[0].action,
        Action::Skip {
            reason: "why".into()
        }
    );
    assert_eq!(steps[1].action, Action::Run);
    assert_eq!(steps[1].options.mode, Mode::Once);
}

#[test]
fn only_whole_manifests_of_pages_for_kubernetes_are_applied() {
    let blocks = "```yaml\napiVersion: v1\n```\n```yaml\nspec: {}\n```";
    assert_eq!(steps(blocks), []);
    let steps = steps(&format!("<!-- test: kubernetes -->\n{blocks}"));
    assert_eq!(steps.len(), 1);
    assert_eq!(steps[0].action, Action::Apply);
}

#[test]
fn repeated_steps_run_on_one_host_after_the_other() {
    let steps = steps(&format!(
        "<!-- name: a -->\n{BLOCK}<!-- name: b -->\n{BLOCK}<!-- repeat: a b on m2 m3 -->"
    ));
    let order: Vec<_> = steps
        .iter()
        .map(|step| (step.line, step.options.hosts()[0]))
        .collect();
    assert_eq!(
        order,
        [
            (2, "m1"),
            (6, "m1"),
            (2, "m2"),
            (6, "m2"),
            (2, "m3"),
            (6, "m3")
        ]
    );
}

#[test]
fn a_mistake_is_an_error_with_its_line() {
    for (text, error) in [
        ("\n<!-- retyr -->", "2: unknown comment"),
        ("<!-- not tested -->", "1: unknown comment"),
        ("<!-- on: m5 -->", "1: unknown host"),
        ("<!-- test: cluster, fast -->", "1: expected"),
        (
            "<!-- retry -->",
            "1: a comment before this line has no block",
        ),
        (
            "<!-- retry -->\n# Next",
            "2: a comment before this line has no block",
        ),
        (
            "```sh\n```\n<!-- retry -->\n```text\n```",
            "4: comments stand before the commands",
        ),
        ("<!-- repeat: a on m2 -->", "1: no step is named a"),
        ("```bash\n```", "1: a block of commands begins with ```sh"),
        ("```sh\ntrue", "1: the block has no end"),
        (
            "1. ```sh\n```",
            "1: a block must begin on a line of its own",
        ),
    ] {
        let actual = format!("{:#}", parse(text).unwrap_err());
        assert!(actual.starts_with(error), "{actual}");
    }
}
