//! Writes large amounts of data to a cluster.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb::PutRequest;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use crate::cluster::Cluster;
use crate::elections::retry_after_elections;
use crate::writer::runtime;

const MIB: usize = 1 << 20;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

impl Cluster {
    /// Writes a value of 1 MiB this number of times to the same key. The space of all but the last can be reclaimed.
    pub fn overwrite(&self, times: usize) -> Result<()> {
        self.write_large(std::iter::repeat_n(0, times))
    }

    /// Writes this number of values of 1 MiB to different keys.
    pub fn fill(&self, mebibytes: usize) -> Result<()> {
        self.write_large(0..mebibytes)
    }

    /// Writes to one key until the quota is reached. The space of all but the last value can be reclaimed.
    pub fn exhaust(&self) -> Result<()> {
        let error = self.write_large(std::iter::repeat(0)).err();
        let error = error.context("there is no quota")?;
        let status = error.downcast_ref::<Status>();
        ensure!(
            status.is_some_and(|status| status.code() == Code::ResourceExhausted),
            "{error}"
        );
        Ok(())
    }

    /// Writes a value of 1 MiB under each number, one after another.
    fn write_large(&self, numbers: impl Iterator<Item = usize>) -> Result<()> {
        let endpoint = self.endpoint_for_large_requests()?;
        let runtime = runtime()?;
        let mut client = runtime.block_on(async { KvClient::new(endpoint.connect_lazy()) });
        // A value that cannot be compressed takes its size on the disk, too.
        let mut value = vec![0_u8; MIB];
        StdRng::seed_from_u64(0).fill(&mut value[..]);
        for number in numbers {
            let put = PutRequest {
                key: format!("large/{number}").into(),
                value: value.clone().into(),
                ..PutRequest::default()
            };
            retry_after_elections(|| Ok(runtime.block_on(client.put(put.clone()))?))?;
        }
        Ok(())
    }

    /// Returns the endpoint for clients outside of Kubernetes, with a timeout that is long enough for large requests.
    pub(crate) fn endpoint_for_large_requests(&self) -> Result<Endpoint> {
        let endpoint = Endpoint::from_shared(self.external_url()?)?;
        Ok(endpoint.tls_config(self.tls()?)?.timeout(REQUEST_TIMEOUT))
    }
}
