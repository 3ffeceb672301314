//! Opens the destinations of the log, and writes lines to them: the standard streams, files and
//! systemd's journal. A write can block, so the logger gives each output a thread of its own.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use metastore_transport::go_errors;

use super::level::Level;
use super::line::EncodedLine;
use super::options::{Error, LogOptions, OutputOption};
use super::rotation::RotatingFile;

const JOURNAL: &str = "/run/systemd/journal/socket";

pub(super) enum Output {
    Stderr,
    Stdout,
    File(File),
    Rotating(RotatingFile),
    Journal(UnixDatagram),
}

/// Opens the outputs, in the order of the options.
pub(super) fn open(options: &LogOptions) -> Result<Vec<Output>, Error> {
    options
        .outputs
        .iter()
        .map(|output| match output {
            OutputOption::Stderr => Ok(Output::Stderr),
            OutputOption::Stdout => Ok(Output::Stdout),
            OutputOption::Journal => open_journal(),
            OutputOption::File(path) => {
                let opened = match &options.rotation {
                    Some(rotation) => {
                        RotatingFile::open(path, rotation.clone()).map(Output::Rotating)
                    }
                    None => append_to(path).map(Output::File),
                };
                opened.map_err(|error| Error::Sink {
                    name: path.display().to_string(),
                    reason: go_errors::path_error("open", path, &error),
                })
            }
        })
        .collect()
}

fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(path)
}

fn open_journal() -> Result<Output, Error> {
    let connect = || {
        let socket = UnixDatagram::unbound()?;
        socket.connect(JOURNAL)?;
        Ok(socket)
    };
    connect()
        .map(Output::Journal)
        .map_err(|error: io::Error| Error::NoJournal(go_errors::os_error(&error)))
}

impl Output {
    /// Writes a complete line. The call may block for an unlimited time.
    pub(super) fn write(&mut self, line: &EncodedLine) -> io::Result<()> {
        let bytes = line.text.as_bytes();
        match self {
            Self::Stderr => io::stderr().lock().write_all(bytes),
            Self::Stdout => {
                let mut stdout = io::stdout().lock();
                stdout.write_all(bytes).and_then(|()| stdout.flush())
            }
            Self::File(file) => file.write_all(bytes),
            Self::Rotating(file) => file.write(bytes),
            Self::Journal(socket) => send(socket, line.level, &line.caller, &line.text),
        }
    }
}

/// Sends one entry in the journal's own protocol. This follows etcd's
/// `client/pkg/logutil/zap_journal.go`.
fn send(socket: &UnixDatagram, level: Level, caller: &str, line: &str) -> io::Result<()> {
    let priority = match level {
        Level::Debug => 7,
        Level::Info => 6,
        Level::Warn => 4,
        Level::Error => 3,
        Level::Panic | Level::Fatal => 2,
    };

    let package = caller
        .rsplit_once('/')
        .map_or(".", |(directory, _)| directory);
    let entry = format!(
        "PRIORITY={priority}\nPACKAGE={package}\nSYSLOG_IDENTIFIER=metastore\nMESSAGE={}\n",
        line.trim_end()
    );

    if socket.send(entry.as_bytes()).is_err() {
        // As in etcd, a line that the journal does not accept goes to standard error.
        return io::stderr().lock().write_all(line.as_bytes());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(path: &Path) -> LogOptions {
        LogOptions {
            outputs: vec![OutputOption::File(path.to_owned())],
            ..LogOptions::default()
        }
    }

    #[test]
    fn a_file_is_appended_to() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("a.log");
        for line in ["a\n", "b\n"] {
            open(&options(&path)).expect("an output")[0]
                .write(&EncodedLine::plain(Level::Info, line))
                .expect("written");
        }
        assert_eq!(std::fs::read_to_string(path).expect("the file"), "a\nb\n");
    }

    #[test]
    fn an_unwritable_log_file_is_reported_as_by_zap() {
        let error = open(&options(Path::new("")))
            .map(|_| ())
            .expect_err("no output");
        assert_eq!(
            error.to_string(),
            "open sink \"\": open : no such file or directory"
        );
    }

    #[test]
    fn an_entry_of_the_journal_has_its_priority() {
        let (sender, receiver) = UnixDatagram::pair().expect("sockets");
        send(
            &sender,
            Level::Warn,
            "server/tls/reload.rs:3",
            "{\"msg\":\"x\"}\n",
        )
        .expect("sent");
        let mut buffer = [0; 256];
        let length = receiver.recv(&mut buffer).expect("received");
        assert_eq!(
            std::str::from_utf8(&buffer[..length]),
            Ok(
                "PRIORITY=4\nPACKAGE=server/tls\nSYSLOG_IDENTIFIER=metastore\nMESSAGE={\"msg\":\"x\"}\n"
            )
        );
    }
}
