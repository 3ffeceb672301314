//! The start of a real kube-apiserver on a large store, whose objects it reads into its cache.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use metastore_apiserver_tests::{ApiServer, Options, Version};
use metastore_harness::requests::put;
use metastore_harness::retry;
use metastore_proto::etcdserverpb::PutRequest;
use prost::encoding::{WireType, encode_key, encode_varint};

use super::writes::StoredObjects;
use crate::bench::Bench;
use crate::goal::{Goal, ratio_at_most};
use crate::sample::Sample;

/// This version fills its cache with lists in pages of 10,000. `run.sh` builds it.
const VERSION: Version = Version::V1_34;
/// A list that only the cache answers. Until that is filled, the status is 429. No object has the
/// label, so the response is short.
const CACHED_LIST: &str = "/api/v1/configmaps?resourceVersion=0&labelSelector=absent";
const CACHE_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) const GOALS: &[Goal] = &[
    ratio_at_most("apiserver_ready_s", 1.0),
    ratio_at_most("apiserver_cached_s", 1.0),
];

/// Measures the time until an apiserver is ready, and until it has cached `count` ConfigMaps.
pub(crate) fn measure(bench: &mut Bench<'_>, count: u64) -> Result<Sample> {
    let url = bench.cluster.url();
    let filling = StoredObjects::create_with(&url, bench.scale.of(count), put_config_map);
    bench.runtime.block_on(filling)?;
    bench.cluster.restart()?;

    let mut apiserver = ApiServer::prepare(Options {
        version: VERSION,
        stores: vec![url],
        tls: None,
        flags: Vec::new(),
        environment: Vec::new(),
    })?;
    let mut sample = Sample::default();
    let cpu_before = bench.cluster.cpu_seconds()?;
    let started = Instant::now();

    apiserver.launch()?;
    bench.runtime.block_on(apiserver.ready())?;
    sample.set("apiserver_ready_s", started.elapsed().as_secs_f64());

    bench.runtime.block_on(wait_until_cached(&apiserver))?;
    sample.set("apiserver_cached_s", started.elapsed().as_secs_f64());
    let cpu = bench.cluster.cpu_seconds()? - cpu_before;
    sample.set("apiserver_cached_cpu_s", cpu);
    Ok(sample)
}

async fn wait_until_cached(apiserver: &ApiServer) -> Result<()> {
    let client = apiserver.client().await?;
    retry(CACHE_TIMEOUT, async || {
        let (status, text) = client.text(CACHED_LIST).await?;
        ensure!(status == 200, "the list has the status {status}: {text}");
        Ok(())
    })
    .await
}

/// Returns the put of a ConfigMap with this data, encoded as kube-apiserver stores it: a
/// `runtime.Unknown` with the type and the object, after four bytes that name the encoding.
fn put_config_map(number: u64, data: Bytes) -> PutRequest {
    let name = format!("map-{number:08}");
    let metadata = [field(1, name.as_bytes()), field(3, b"default")].concat();
    let entry = [field(1, b"data"), field(2, &data)].concat();
    let object = [field(1, &metadata), field(2, &entry)].concat();

    let kind = [field(1, b"v1"), field(2, b"ConfigMap")].concat();
    let stored = [b"k8s\0".to_vec(), field(1, &kind), field(2, &object)].concat();
    put(format!("/registry/configmaps/default/{name}"), stored)
}

/// Encodes a protobuf field that has a string or a message.
fn field(number: u32, content: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut field);
    encode_varint(content.len() as u64, &mut field);
    field.extend_from_slice(content);
    field
}
