//! The logger of the process, through which every line passes. It decides whether a line is
//! written, encodes it, and adds it to the buffer of each output. Its callers are the subscriber of
//! `tracing` and `DeferredEvent`.

use std::sync::{Arc, OnceLock};

use super::buffer::Buffer;
use super::level::Level;
use super::line::{EncodedLine, Line};
use super::options::Format;
use super::sampler::Sampler;

/// The logger of the process. `logging::start` sets it.
pub(super) static LOGGER: OnceLock<Logger> = OnceLock::new();

pub(super) struct Logger {
    pub(super) level: Level,
    pub(super) format: Format,
    /// One buffer for each output, in the order of the options.
    pub(super) buffers: Vec<Arc<Buffer>>,
    pub(super) sampler: Sampler,
}

impl Logger {
    /// Returns whether the next line with this level and message is written, and counts it.
    pub(super) fn should_log(&self, level: Level, message: &str) -> bool {
        level >= self.level && self.sampler.should_log(level, message)
    }

    pub(super) fn write(&self, line: &Line<'_>) {
        let line = Arc::new(EncodedLine::new(line, self.format));
        for buffer in &self.buffers {
            buffer.push(line.clone());
        }
    }
}

/// Logs a line, unless it is filtered out or the log has not been started.
pub(super) fn write(line: &Line<'_>) {
    if let Some(logger) = LOGGER.get()
        && logger.should_log(line.level, line.message)
    {
        logger.write(line);
    }
}
