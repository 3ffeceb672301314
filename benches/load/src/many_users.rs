//! How long other requests wait while a user is added to many others.

use anyhow::Result;
use metastore_proto::authpb::UserAddOptions;
use metastore_proto::etcdserverpb::AuthUserAddRequest;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use tonic::Status;
use tonic::transport::Channel;

use crate::bench::Bench;
use crate::client::connect;
use crate::longest_wait::measure;
use crate::sample::Sample;

const USERS: u64 = 10_000;

/// The last user is added. Only this one has a password, because hashing all of them would take ten minutes.
pub(crate) fn during_user_add(bench: &mut Bench<'_>) -> Result<Sample> {
    let url = bench.cluster.url();
    let users = bench.scale.of(USERS);
    bench.runtime.block_on(async {
        let channel = connect(&url).await?;
        for number in 1..users {
            add_user(channel.clone(), number, "").await?;
        }
        anyhow::Ok(())
    })?;
    measure(bench, async |channel| {
        add_user(channel, users, "password").await
    })
}

async fn add_user(channel: Channel, number: u64, password: &str) -> Result<(), Status> {
    let request = AuthUserAddRequest {
        name: format!("user-{number:05}"),
        password: password.to_owned(),
        options: Some(UserAddOptions {
            no_password: password.is_empty(),
        }),
        ..Default::default()
    };
    AuthClient::new(channel).user_add(request).await?;
    Ok(())
}
