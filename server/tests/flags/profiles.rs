//! Profiles, as used to find memory leaks.

use std::io::Read;

use anyhow::{Context, Result, ensure};
use flate2::read::GzDecoder;
use metastore_harness::{Cluster, Engine};
use metastore_proto::requests::put;
use pprof::protos::{Message, Profile};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::member;

/// Returns the body of a response as bytes.
async fn download(url: &str, path: &str) -> Result<Vec<u8>> {
    let mut stream = TcpStream::connect(url.trim_start_matches("http://")).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await?;
    let header_end = response.windows(4).position(|end| end == b"\r\n\r\n");
    Ok(response.split_off(header_end.context("a body")? + 4))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_heap_profile_contains_the_allocating_functions() -> Result<()> {
    let cluster = Cluster::start(&member(Engine::Memory, &["--enable-pprof"])).await?;
    let mut kv = cluster.clients(0).await?.kv;
    for number in 0..20 {
        kv.put(put(format!("k{number}"), vec![1; 1 << 20])).await?;
    }
    let url = cluster.members()[0].client_url();
    let compressed = download(url, "/debug/pprof/heap").await?;
    let mut profile = Vec::new();
    GzDecoder::new(&compressed[..]).read_to_end(&mut profile)?;
    let profile = Profile::decode(&profile[..])?;
    ensure!(!profile.sample.is_empty(), "nothing is sampled");
    let names = profile.string_table;
    let is_function_of_metastore = |name: &String| name.contains("metastore_");
    ensure!(names.iter().any(is_function_of_metastore), "{names:?}");
    Ok(())
}
