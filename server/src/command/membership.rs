//! The flags with which `snapshot restore` and `migrate` describe the member whose data directory
//! they create. The names are those of etcdutl, and a member has flags with the same names.

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};
use metastore_engine::Kind;

use crate::config::{self, Config};
use crate::flag::command_line;

/// A member of a new cluster that is created with data.
#[derive(Args)]
pub(super) struct MemberArgs {
    /// The new data directory, by default `<name>.etcd`. Move only the folder `member` out of an
    /// existing one; its backups can stay.
    #[arg(long, default_value = "")]
    data_dir: String,
    /// Separate directory for the log.
    #[arg(long, default_value = "")]
    wal_dir: String,
    /// The member's name.
    #[arg(long, default_value = "default")]
    name: String,
    /// All members of the new cluster; the same value for each member.
    #[arg(long, default_value = "default=http://localhost:2380")]
    initial_cluster: String,
    /// Token of the new cluster; the same value for each member.
    #[arg(long, default_value = "etcd-cluster")]
    initial_cluster_token: String,
    /// This member's peer URLs.
    #[arg(long, default_value = "http://localhost:2380")]
    initial_advertise_peer_urls: String,
    /// The storage engine that the member will be started with.
    #[arg(long, default_value = "rocksdb", value_parser = engines())]
    storage_engine: String,
}

/// Returns the parser of `--storage-engine`. It also accepts an empty value, which means the
/// default.
fn engines() -> PossibleValuesParser {
    let engines = [Kind::RocksDb.name(), Kind::Memory.name()].map(PossibleValue::new);
    let empty = PossibleValue::new("").hide(true);
    PossibleValuesParser::new(engines.into_iter().chain([empty]))
}

impl MemberArgs {
    /// Returns the configuration of the described member. The flags are loaded as a member loads
    /// them, so they pass the same checks as at its start.
    pub(super) fn config(&self) -> anyhow::Result<Config> {
        // The loader below would not reject an empty value, but use the default instead.
        anyhow::ensure!(
            !self.initial_advertise_peer_urls.is_empty(),
            "--initial-advertise-peer-urls is empty: set the URLs under which other members reach this one"
        );

        // The loader accepts the default of `--initial-cluster` with any `--name`, but etcdutl does
        // not. So the name is checked here.
        let has_own_name = |entry: &str| {
            let name = entry.split('=').next();
            name.is_some_and(|name| name.trim() == self.name)
        };
        anyhow::ensure!(
            self.initial_cluster.split(',').any(has_own_name),
            "couldn't find local name {:?} in the initial cluster configuration",
            self.name
        );

        let flags = [
            ("data-dir", &self.data_dir),
            ("wal-dir", &self.wal_dir),
            ("name", &self.name),
            ("initial-cluster", &self.initial_cluster),
            ("initial-cluster-token", &self.initial_cluster_token),
            (
                "initial-advertise-peer-urls",
                &self.initial_advertise_peer_urls,
            ),
        ];
        let engine = Some(("storage-engine", &self.storage_engine));
        let engine = engine.filter(|(_, value)| !value.is_empty());
        let arguments: Vec<String> = flags
            .into_iter()
            .chain(engine)
            .map(|(name, value)| format!("--{name}={value}"))
            .collect();

        let line = command_line::parse(&arguments)?;
        let (config, _) =
            config::load(line, &[], &mut Vec::new()).map_err(|error| error.invalid)?;
        Ok(config)
    }
}
