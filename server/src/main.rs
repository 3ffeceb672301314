//! The entry point of `metastore`. It runs a subcommand if the arguments name one. Otherwise it
//! loads the configuration, opens the log, prepares the process and starts a member.
//!
//! The start of a member follows etcd's `server/etcdmain/etcd.go`.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use metastore::command::{self, write_line};
use metastore::config::{self, ConfigError, LoadError};
use metastore::file_budget::FileBudget;
use metastore::flag::command_line::{self, CommandLine};
use metastore::flag::environment;
use metastore::flag::file;
use metastore::flag::hint;
use metastore::flag::redaction::redact_arguments;
use metastore::flag::usage;
use metastore::logging::{self, DeferredEvent, LogOptions, OutputOption};
use metastore::{process, profiles, serve, version};

/// The allocator for Rust and RocksDB.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The options of the allocator, which the variable `MALLOC_CONF` overrides. The allocator has as
/// many arenas and threads as on a machine with two cores. Freed memory returns to the kernel after
/// two seconds, so a busy member reuses it before that, and the memory of a peak is released soon.
#[allow(unsafe_code, reason = "the allocator reads a symbol of this name")]
#[unsafe(export_name = "malloc_conf")]
static ALLOCATOR_OPTIONS: &u8 =
    &b"narenas:8,background_thread:true,max_background_threads:2,dirty_decay_ms:2000\0"[0];

/// Exit code for an invalid command line, as in Go's programs.
const EXIT_USAGE: u8 = 2;

fn main() -> ExitCode {
    logging::end_process_on_panic();
    let code = run();
    logging::close();
    code
}

fn run() -> ExitCode {
    let arguments: Vec<String> = std::env::args_os()
        .map(|a| a.to_string_lossy().into_owned())
        .collect();
    let flags = arguments.get(1..).unwrap_or_default();
    let binary = arguments.first().map_or("", String::as_str);

    if let Some(code) = command::run_as_etcdutl(binary, flags) {
        return code;
    }
    if let Some(command) = command::find(flags) {
        return (command.run)(&flags[1..]);
    }

    match command_line::parse(flags) {
        Ok(line) if line.rest.is_empty() && line.values.bool("version") => {
            write_line(io::stdout(), &version::text());
            ExitCode::SUCCESS
        }
        Ok(_) if has_argument_without_utf8() => {
            write_line(io::stderr(), "a flag or its value is not valid UTF-8\n");
            ExitCode::from(EXIT_USAGE)
        }
        Ok(line) => start(redact_arguments(arguments), line),
        Err(command_line::Error::Help) => {
            let commands = command::list();
            let flags = usage::flags_text();
            let text = format!(
                "{}\n{commands}\n{}\n{flags}\n",
                usage::USAGE,
                usage::EXAMPLE
            );
            write_line(io::stdout(), &text);
            ExitCode::SUCCESS
        }
        Err(error) => reject_command_line(&error),
    }
}

/// Flags are parsed as text, in which other bytes are replaced. With such bytes in `--data-dir`, a
/// member would start empty in a directory with another name.
fn has_argument_without_utf8() -> bool {
    let mut arguments = std::env::args_os().skip(1);
    arguments.any(|argument| argument.to_str().is_none())
}

fn reject_command_line(error: &command_line::Error) -> ExitCode {
    let hint = hint::for_command_line(error).map_or_else(String::new, |hint| hint + "\n");
    let text = if io::stderr().is_terminal() {
        format!("{error}\n{hint}`metastore --help` lists all flags\n")
    } else {
        // The error must directly precede the usage, because the Kubernetes operator reports the
        // line before the usage as the error.
        format!("{error}\n{}\n{hint}", usage::USAGE)
    };
    write_line(io::stderr(), &text);
    ExitCode::from(EXIT_USAGE)
}

/// Starts a member. `arguments` are only for the log, and contain no passwords. This function
/// returns only if the start fails early.
fn start(arguments: Vec<String>, line: CommandLine) -> ExitCode {
    let environment: Vec<(String, String)> = std::env::vars_os()
        .map(|(key, value)| {
            (
                key.to_string_lossy().into_owned(),
                value.to_string_lossy().into_owned(),
            )
        })
        .collect();
    let mut events = Vec::new();
    let loaded = config::load(line, &environment, &mut events);

    let options = match &loaded {
        Ok((_, options)) | Err(LoadError { log: options, .. }) => options,
    };
    if let Err(error) = logging::start(options) {
        // A failure to open the log is reported on standard error.
        if logging::start(&LogOptions::default()).is_err() {
            logging::close_with_error(&format!("{error}\n"));
        }
        return reject_config(&events, arguments, &error.into(), &LogOptions::default());
    }
    logging::open_terminal(options);

    let config = match loaded {
        Ok((config, _)) => config,
        Err(LoadError { invalid, log }) => {
            return reject_config(&events, arguments, &invalid, &log);
        }
    };

    // If allocations are to be sampled, this replaces the process, which then starts again from
    // `main`.
    if config.profiles
        && let Err(error) = profiles::sample_allocations()
    {
        DeferredEvent::warn("failed to sample allocations")
            .error(error)
            .log();
    }
    if config.huge_pages
        && let Err(error) = metastore_machine::allow_huge_pages()
    {
        events.push(DeferredEvent::warn("failed to allow transparent huge pages").error(error));
    }

    events.iter().for_each(DeferredEvent::log);
    DeferredEvent::info("Running: ")
        .with("args", arguments)
        .log();

    let file_limit = process::raise_file_limit().unwrap_or_else(|error| {
        DeferredEvent::warn("failed to raise the limit of open files")
            .error(error)
            .log();
        process::file_limit()
    });
    let files = match FileBudget::new(file_limit, config.raft.log_retention_bytes) {
        Ok(files) => files,
        Err(error) => {
            DeferredEvent::fatal(error.to_string())
                .with("limit", error.limit)
                .with("recommended-limit", error.minimum)
                .log();
            return ExitCode::FAILURE;
        }
    };

    if config.lock_memory
        && let Err(error) = process::lock_memory()
    {
        DeferredEvent::fatal("failed to mlock").error(error).log();
        return ExitCode::FAILURE;
    }

    serve::run(config, files)
}

/// Reports why the configuration is rejected, and returns exit code 1. A terminal gets plain text
/// instead of log lines.
fn reject_config(
    events: &[DeferredEvent],
    arguments: Vec<String>,
    invalid: &ConfigError,
    log: &LogOptions,
) -> ExitCode {
    let hint = match invalid {
        ConfigError::NotAFlag(word) => Some(hint_for_word(word)),
        _ => invalid.hint(),
    };
    if !io::stderr().is_terminal() {
        log_rejection(events, arguments, invalid, hint);
        return ExitCode::FAILURE;
    }

    let mut text: String = events
        .iter()
        .filter_map(DeferredEvent::warning_text)
        .collect();
    text += &format!("Error: {invalid}\n");
    if let Some(hint) = &hint {
        text += &format!("{hint}\n");
    }

    // If the log has another destination than standard error, the error is logged there too.
    if log.outputs != [OutputOption::Stderr] {
        log_rejection(events, arguments, invalid, hint);
    }
    logging::close_with_error(&text);
    ExitCode::FAILURE
}

/// Returns a hint for an argument that is not a flag.
fn hint_for_word(word: &str) -> String {
    if matches!(word, "true" | "false") {
        format!("a boolean flag takes its value after an equals sign: --flag={word}")
    } else if command::find(&[word.to_owned()]).is_some() {
        format!("a command precedes its flags: `metastore {word} …`")
    } else {
        command::suggest(word)
    }
}

/// Logs why the configuration is rejected, as etcd does.
fn log_rejection(
    events: &[DeferredEvent],
    arguments: Vec<String>,
    invalid: &ConfigError,
    hint: Option<String>,
) {
    events.iter().for_each(DeferredEvent::log);
    match invalid {
        ConfigError::File(error @ file::Error::Url { .. }) => {
            logging::close_with_error(&format!("{error}\n"));
        }
        ConfigError::Environment(error @ environment::Error::Conflict { variable }) => {
            DeferredEvent::fatal(error.to_string())
                .with("environment-variable", variable.as_str())
                .log();
        }
        _ => {
            DeferredEvent::info("Running: ")
                .with("args", arguments)
                .log();
            DeferredEvent::warn("failed to verify flags")
                .error(invalid)
                .hint(hint)
                .log();
            if matches!(invalid, ConfigError::NoAdvertiseClientUrls) {
                DeferredEvent::warn("advertise client URLs are not set")
                    .error(invalid)
                    .log();
            }
        }
    }
}
