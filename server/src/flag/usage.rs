//! Generates the output of `--help`, and the tables of flags in the documentation, from the table
//! of flags. `main` prints the help, and a test compares the documentation with the generated
//! tables.

use std::fmt::Write;

use super::feature_gates::GATES;
use super::table::FLAGS;
use super::value::Kind;
use super::{Effect, Flag, Section};

/// The beginning of the output of `--help`. It is also printed for an invalid command line.
pub const USAGE: &str = "\
Usage:

  metastore [flags]
    Start a member.

  metastore <command>
    Run a command. `metastore help` lists them, and `metastore help <command>` explains one.

  metastore --version
    Print the version, and the version of etcd that it implements.

  metastore -h | --help
    Print this help and all flags.

  metastore --config-file
    Path of a configuration file in etcd's format. Other flags and environment variables are then ignored.
    Durations in it are integers in nanoseconds (600000000000 for 10m).
";

pub const EXAMPLE: &str = "\
Example:
  metastore --name m1 --data-dir m1.etcd --backup-dir m1.etcd/backups";

/// The sections that are shown, in their order.
pub const SECTIONS: [Section; 10] = [
    Section::Member,
    Section::MetaStore,
    Section::Clustering,
    Section::Security,
    Section::Auth,
    Section::Monitoring,
    Section::Logging,
    Section::Tracing,
    Section::Features,
    Section::Unsafe,
];

pub fn heading(section: Section) -> &'static str {
    match section {
        Section::Member => "Member",
        Section::MetaStore => "MetaStore (not in etcd)",
        Section::Clustering => "Clustering",
        Section::Security => "Security",
        Section::Auth => "Auth",
        Section::Monitoring => "Profiling and Monitoring",
        Section::Logging => "Logging",
        Section::Tracing => "Distributed tracing",
        Section::Features => "Features",
        Section::Unsafe => "Unsafe feature",
        Section::Ignored => "Ignored",
    }
}

pub fn of_section(section: Section) -> impl Iterator<Item = &'static Flag> {
    FLAGS.iter().filter(move |flag| flag.section == section)
}

/// Returns the description of all flags, for `--help`.
pub fn flags_text() -> String {
    let mut text = String::new();
    for section in SECTIONS {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "\n{}:", heading(section));
        for flag in of_section(section) {
            let _ = writeln!(
                text,
                "  --{} '{}'\n    {}",
                flag.name, flag.default, flag.doc
            );
            if let Effect::NoEffect(reason) = flag.effect {
                let _ = writeln!(text, "    Accepted without effect: {reason}.");
            }

            if flag.kind == Kind::Gates {
                for gate in GATES {
                    let stage = gate.stage.name();
                    let _ = writeln!(
                        text,
                        "    {}=true|false ({stage} - default={})",
                        gate.name, gate.default
                    );
                }
            }
        }
    }

    text.push_str("\nUnsafe features can break the guarantees of the consensus protocol.\n");
    text
}

/// Returns the tables of flags in `docs/en/configuration.md`, one for each section.
pub fn markdown() -> String {
    let mut text = String::new();
    for section in SECTIONS {
        let _ = writeln!(
            text,
            "### {}\n\n| flag | default | meaning |\n|---|---|---|",
            heading(section)
        );
        for flag in of_section(section) {
            let default = markdown_default(flag);
            let effect = match flag.effect {
                Effect::Effective => String::new(),
                Effect::NoEffect(reason) => format!(" **Without effect**: {reason}."),
            };
            let _ = writeln!(
                text,
                "| `--{}` | {default} | {}{effect} |",
                flag.name, flag.doc
            );
        }
        text.push('\n');
    }

    let _ = writeln!(
        text,
        "### Feature gates\n\n| gate | stage | default | here |\n|---|---|---|---|"
    );
    for gate in GATES {
        let status = gate.no_effect.map_or("effective".to_owned(), |reason| {
            format!("without effect: {reason}")
        });
        let _ = writeln!(
            text,
            "| `{}` | {} | {} | {status} |",
            gate.name,
            gate.stage.name(),
            gate.default
        );
    }
    text
}

fn markdown_default(flag: &Flag) -> String {
    match flag.default {
        "" => String::new(),
        default => format!("`{default}`"),
    }
}

/// Returns the list of flags without effect in `docs/en/limitations.md`, each with the reason.
pub fn markdown_without_effect() -> String {
    let mut text = String::from("| flag | why |\n|---|---|\n");
    for flag in FLAGS.iter().filter(|flag| flag.section != Section::Ignored) {
        if let Effect::NoEffect(reason) = flag.effect {
            let _ = writeln!(text, "| `--{}` | {reason} |", flag.name);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const DOCUMENT: &str = include_str!("../../../docs/en/configuration.md");
    const CHINESE: &str = include_str!("../../../docs/zh/configuration.md");
    const LIMITATIONS: &str = include_str!("../../../docs/en/limitations.md");
    const CHINESE_LIMITATIONS: &str = include_str!("../../../docs/zh/limitations.md");

    #[test]
    fn help_shows_every_flag_but_the_ignored() {
        let text = flags_text();
        for flag in FLAGS {
            let is_listed = text.contains(&format!("\n  --{} '", flag.name));
            assert_eq!(is_listed, flag.section != Section::Ignored, "{}", flag.name);
        }
    }

    /// Compares the text between two markers of a document. With `METASTORE_UPDATE_DOCS=1`, updates
    /// it instead.
    fn compare(name: &str, document: &str, markers: (&str, &str), expected: &str) {
        let (start, end) = (format!("{}\n\n", markers.0), format!("\n{}", markers.1));
        let (before, rest) = document.split_once(&start).expect("the start marker");
        let (actual, after) = rest.split_once(&end).expect("the end marker");
        if std::env::var_os("METASTORE_UPDATE_DOCS").is_some() {
            let path = format!("{}/../docs/{name}", env!("CARGO_MANIFEST_DIR"));
            std::fs::write(path, format!("{before}{start}{expected}{end}{after}"))
                .expect("writing the document");
            return;
        }
        assert!(
            actual == expected,
            "{name}: run this test with METASTORE_UPDATE_DOCS=1"
        );
    }

    #[test]
    fn the_documents_hold_the_tables_of_flags() {
        let markers = (
            "<!-- flags: generated from server/src/flag/table.rs -->",
            "<!-- end of flags -->",
        );
        compare("en/configuration.md", DOCUMENT, markers, &markdown());
        let table = markdown_without_effect();
        compare("en/limitations.md", LIMITATIONS, markers, &table);
    }

    #[test]
    fn the_chinese_list_of_flags_without_effect_is_the_same() {
        let names = |text: &'static str| -> Vec<&str> {
            text.lines()
                .filter_map(|line| line.strip_prefix("| `--")?.split('`').next())
                .collect()
        };
        let ineffective: Vec<_> = FLAGS
            .iter()
            .filter(|flag| flag.section != Section::Ignored)
            .filter(|flag| matches!(flag.effect, Effect::NoEffect(_)))
            .map(|flag| flag.name)
            .collect();
        assert_eq!(names(LIMITATIONS), ineffective);
        assert_eq!(names(CHINESE_LIMITATIONS), ineffective);
    }

    #[test]
    fn the_chinese_document_names_every_flag_with_its_default_and_effect() {
        for flag in FLAGS.iter().filter(|flag| flag.section != Section::Ignored) {
            let name = format!("| `--{}` | ", flag.name);
            let line = CHINESE
                .lines()
                .find(|line| line.starts_with(&name))
                .unwrap_or_else(|| panic!("{name} is missing"));
            let default = markdown_default(flag);
            assert!(
                line.starts_with(&format!("{name}{default} | ")),
                "the default in: {line}"
            );
            assert_eq!(
                line.contains("**无效果**"),
                matches!(flag.effect, Effect::NoEffect(_)),
                "{line}"
            );
        }
        for gate in GATES {
            assert!(
                CHINESE.contains(&format!("| `{}` | ", gate.name)),
                "{} is missing",
                gate.name
            );
        }
    }
}
