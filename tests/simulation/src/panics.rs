//! Records panics. A panic ends a released member, but in a simulation tokio would catch that of a task.

use std::panic;
use std::sync::OnceLock;

use anyhow::{Result, bail};

/// The place of the first panic.
static PLACE: OnceLock<String> = OnceLock::new();

/// Records all panics of this binary from now on. Their messages are still printed.
pub(crate) fn record() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        PLACE.get_or_init(|| info.location().map(ToString::to_string).unwrap_or_default());
        print(info);
    }));
}

/// Fails if there was a panic.
pub(crate) fn check() -> Result<()> {
    match PLACE.get() {
        Some(place) => bail!("a panic at {place}"),
        None => Ok(()),
    }
}
