//! Reads keys from the terminal as they are pressed, so that `q` ends the live view of
//! `metastore top`.

use std::io;
use std::os::fd::AsFd;

use rustix::process::getpgrp;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetpgrp, tcsetattr,
};
use tokio::io::Interest;
use tokio::net::unix::pipe::Receiver;

/// Standard input without echo and line editing. Dropping it restores the terminal's modes.
pub(super) struct Keyboard {
    input: Receiver,
    saved_modes: Termios,
}

impl Keyboard {
    /// Turns off the echo and the line editing. Returns `None` if standard input is not a terminal.
    /// Also returns `None` if the process is in the background, where the kernel would stop it for
    /// using the terminal.
    pub(super) fn open() -> Option<Self> {
        if is_in_background() {
            return None;
        }

        let saved_modes = tcgetattr(io::stdin()).ok()?;
        let input = io::stdin().as_fd().try_clone_to_owned().ok()?;
        let input = Receiver::from_owned_fd_unchecked(input).ok()?;

        let mut modes = saved_modes.clone();
        modes.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        modes.special_codes[SpecialCodeIndex::VMIN] = 1;
        modes.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(&input, OptionalActions::Now, &modes).ok()?;
        Some(Self { input, saved_modes })
    }

    /// Resolves when `q` is pressed. Fails if the terminal is closed.
    pub(super) async fn wait_for_quit(&self) -> io::Result<()> {
        loop {
            let ready = self.input.ready(Interest::READABLE).await?;
            match self.input.try_io(|| self.read_key()) {
                Ok(b'q') => return Ok(()),
                Ok(_) => {}
                Err(error)
                    if error.kind() == io::ErrorKind::WouldBlock && !ready.is_read_closed() => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads one byte, or fails with `WouldBlock` if there is none. It asks for the number of
    /// waiting bytes instead of setting `O_NONBLOCK`, which would also apply to the output and to
    /// the shell.
    fn read_key(&self) -> io::Result<u8> {
        if rustix::io::ioctl_fionread(&self.input)? == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let mut key = [0];
        rustix::io::read(&self.input, &mut key)?;
        Ok(key[0])
    }
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        // An error is ignored, because the terminal may be closed.
        let _ = tcsetattr(&self.input, OptionalActions::Now, &self.saved_modes);
    }
}

fn is_in_background() -> bool {
    tcgetpgrp(io::stdin()).is_ok_and(|foreground| foreground != getpgrp())
}
