//! The flags `--root-user` and `--disable-auth` of `snapshot restore` and `migrate`.
//!
//! These commands copy the users of another cluster into a new data directory. The flags give an
//! administrator access to the new cluster even if none of those users can authenticate.

use clap::{ArgAction, Args};
use metastore_engine::{Batch, Engine};
use metastore_state_machine::exported_state::AuthState;

/// Access to the restored cluster if no user of the snapshot can authenticate.
#[derive(Args)]
pub(super) struct AuthOverrideArgs {
    /// If authentication is enabled: add a user with this name and the role root, which
    /// authenticates with a certificate.
    #[arg(long, value_name = "USER")]
    root_user: Option<String>,
    /// If authentication is enabled: disable it.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true")]
    disable_auth: bool,
}

impl AuthOverrideArgs {
    /// Changes `users` according to the flags, and writes them to the engine, which already has the
    /// unchanged ones. Writes nothing if no flag is set, or if authentication is disabled.
    pub(super) fn apply(&self, mut users: AuthState, engine: &dyn Engine) -> anyhow::Result<()> {
        let is_requested = self.disable_auth || self.root_user.is_some();
        if !is_requested || !users.enabled {
            return Ok(());
        }

        users.enabled = !self.disable_auth;
        if let Some(name) = &self.root_user {
            users.add_root(name);
        }

        let mut batch = Batch::new();
        users.put_into(&mut batch);
        Ok(engine.write(&batch)?)
    }
}
