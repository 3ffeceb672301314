//! `docs/en/commands.md` and `docs/zh/commands.md` are the help of all commands, as Markdown. This
//! test fails if they are outdated, and `make commands` rewrites them.

use std::collections::HashMap;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

/// The help of the plugin and of its subcommands. A test of the plugin keeps this file current.
const PLUGIN_HELP: &str = include_str!("../../operator/help/kubectl-metastore.txt");

/// A longer line of code does not fit its box in the site.
const MAX_CODE_COLUMNS: usize = 88;

const ENGLISH: &str = "# Commands

[中文](../zh/commands.md)

<!-- Generated from the help of the binaries by `make commands`. -->
This page has the help of all commands of [`metastore`](#metastore) and of the plugin
[`kubectl metastore`](#kubectl-metastore). In a terminal, add `--help` to a command for the same
text. The [flags of a member](configuration.md#flags) have their own page, and so have
[connections, exit codes and JSON output](command-line.md).
";

const CHINESE: &str = "# 命令

[English](../en/commands.md)

<!-- Generated from the help of the binaries by `make commands`. -->
本页是 [`metastore`](#metastore) 和插件 [`kubectl metastore`](#kubectl-metastore) 所有命令的帮助，保留英文原文。
在终端中给命令加上 `--help` 可以看到同样的内容。[成员的参数](configuration.md#参数)以及[连接、退出码和 JSON 输出](command-line.md)另有专页。
";

#[test]
fn the_pages_have_the_current_help() {
    let mut page = Page::default();
    page.add_server_command("metastore");
    for help in PLUGIN_HELP.split("\n----\n") {
        let usage = help.lines().find_map(|line| line.strip_prefix("Usage: "));
        let words = usage.expect("a usage").split(' ');
        let name = words.take_while(|word| word.starts_with(char::is_lowercase));
        page.add_command(&Vec::from_iter(name).join(" "), help);
    }

    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    for (file, introduction) in [("en/commands.md", ENGLISH), ("zh/commands.md", CHINESE)] {
        let expected = format!("{introduction}{}", page.text);
        if env::var_os("UPDATE_EXPECT").is_some() {
            fs::write(docs.join(file), &expected).expect(file);
        }
        let is_current = fs::read_to_string(docs.join(file)).expect(file) == expected;
        assert!(is_current, "docs/{file} is outdated: run `make commands`");
    }
}

/// A line of the help that is not indented, and the indented lines below it.
struct Section<'a> {
    title: &'a str,
    lines: Vec<&'a str>,
}

/// A flag, an argument, a subcommand or a form of usage.
struct Entry<'a> {
    term: &'a str,
    description: Vec<&'a str>,
}

#[derive(Default)]
struct Page {
    text: String,
    /// The first command with each table of flags. Many commands share those of a connection.
    first_commands: HashMap<String, String>,
}

impl Page {
    /// Adds a command of the server's binary, followed by its subcommands.
    fn add_server_command(&mut self, name: &str) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_metastore"));
        command.arg("help").args(name.split(' ').skip(1));
        // The help shows the values of variables. The one that stays is set to measure coverage.
        let kept = env::vars().filter(|(name, _)| name == "LLVM_PROFILE_FILE");
        let output = command.env_clear().envs(kept).output().expect("it runs");
        assert!(output.status.success(), "{name} has no help: {output:?}");
        let help = String::from_utf8(output.stdout).expect("UTF-8");

        self.add_command(name, &help);
        for section in sections(&help) {
            if section.title == "Commands:" {
                for entry in entries(&section) {
                    self.add_server_command(&format!("{name} {}", entry.term));
                }
            }
        }
    }

    fn add_command(&mut self, name: &str, help: &str) {
        let is_binary = name.ends_with("metastore");
        let level = if is_binary { "##" } else { "###" };
        self.text += &format!("\n{level} {name}\n");

        for section in sections(help) {
            let title = escape(section.title);
            let markdown = if let Some(usage) = section.title.strip_prefix("Usage: ") {
                code_block("text", &[&[usage], &section.lines[..]].concat())
            } else if section.lines.is_empty() {
                format!("{title}\n")
            } else if title.starts_with("Example") {
                format!("{title}\n\n{}", examples(&section.lines))
            } else {
                self.table(name, &section)
            };
            if !markdown.is_empty() {
                self.text += &format!("\n{markdown}");
            }
        }
    }

    /// Returns a section as a table, or as a link if an earlier command has the same flags.
    fn table(&mut self, command: &str, section: &Section<'_>) -> String {
        let mut rows = String::new();
        for entry in entries(section) {
            let mut term = format!("`{}`", entry.term.replace('|', "\\|"));
            if section.title == "Commands:" {
                term = format!("[{term}]({})", anchor(&format!("{command} {}", entry.term)));
            }
            let description = Vec::from_iter(entry.description.into_iter().map(escape));
            rows += &format!("| {term} | {} |\n", description.join("<br>"));
        }
        if rows.is_empty() {
            return rows;
        }

        let title = format!("**{}**", escape(section.title));
        if section.title.starts_with("Connection") {
            if let Some(first) = self.first_commands.get(&rows) {
                return format!(
                    "{title} the same flags as [`{first}`]({}).\n",
                    anchor(first)
                );
            }
            self.first_commands.insert(rows.clone(), command.to_owned());
        }
        format!("{title}\n\n| name | meaning |\n|---|---|\n{rows}")
    }
}

fn sections(help: &str) -> Vec<Section<'_>> {
    let mut sections = Vec::<Section<'_>>::new();
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        match sections.last_mut() {
            Some(section) if line.starts_with(' ') => section.lines.push(line),
            _ => sections.push(Section {
                title: line,
                lines: Vec::new(),
            }),
        }
    }
    sections
}

/// Returns the entries of a section, except for the help that clap adds to each command.
fn entries<'a>(section: &Section<'a>) -> Vec<Entry<'a>> {
    let mut entries = Vec::<Entry<'_>>::new();
    for line in &section.lines {
        let text = line.trim();
        // clap indents a flag further if it has no short name.
        let is_term = !line.starts_with("   ") || line.starts_with("      --");
        match entries.last_mut() {
            Some(entry) if !is_term => entry.description.push(text),
            _ => {
                let mut parts = text.splitn(2, "  ").map(str::trim);
                entries.push(Entry {
                    term: parts.next().unwrap_or(text),
                    description: parts.collect(),
                });
            }
        }
    }

    entries.retain(|entry| entry.term != "-h, --help");
    entries.retain(|entry| !entry.description.concat().starts_with("Print this message"));
    entries
}

/// Returns examples as a script. A remark beside a command becomes a comment above it.
fn examples(lines: &[&str]) -> String {
    let mut script = Vec::new();
    for line in lines {
        let line = line.strip_prefix("  ").unwrap_or(line);
        let (mut command, remark) = match line.split_once("  ") {
            Some((command, remark)) if !command.is_empty() => (command.to_owned(), remark.trim()),
            _ => (line.to_owned(), ""),
        };
        if !remark.is_empty() {
            script.push(format!("# {remark}"));
        }

        while command.len() > MAX_CODE_COLUMNS {
            let end = command[..MAX_CODE_COLUMNS].rfind(" --");
            let end = end.filter(|end| *end > 2).expect("a flag to break at");
            script.push(format!("{} \\", &command[..end]));
            command = format!(" {}", &command[end..]);
        }
        script.push(command);
    }
    code_block("sh", &Vec::from_iter(script.iter().map(String::as_str)))
}

fn code_block(language: &str, lines: &[&str]) -> String {
    format!("```{language}\n{}\n```\n", lines.join("\n"))
}

fn anchor(command: &str) -> String {
    format!("#{}", command.replace(' ', "-"))
}

/// Escapes what Markdown would interpret, but keeps the code between backticks.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for character in text.chars() {
        if character == '`' {
            is_code = !is_code;
        }
        if character == '|' || (!is_code && "\\<*$~".contains(character)) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
