//! The bytes that a member's block device writes for each byte of keys and values, under the steady load of a control plane.

use std::time::Duration;

use anyhow::Result;

use crate::bench::Bench;
use crate::client;
use crate::objects::Objects;
use crate::sample::Sample;

const OBJECTS: u64 = 20_000;
const UPDATES_PER_SECOND: u32 = 150;
const COMPACTION_INTERVAL_SECONDS: u32 = 30;
/// By then, the writes that the creation of the objects has caused are finished.
const SETTLE_TIME: Duration = Duration::from_secs(15);
/// The figure of each phase, and its number of compactions at full scale: three minutes, and twelve more.
const PHASES: [(&str, f64); 2] = [("written_at_first", 6.0), ("written_later", 24.0)];

pub(crate) fn measure(bench: &mut Bench<'_>) -> Result<Sample> {
    let (cluster, url) = (&*bench.cluster, bench.cluster.url());
    bench.runtime.block_on(async {
        let channel = client::connect(&url).await?;
        let mut objects = Objects::create(channel, 0, OBJECTS, 2_000..=8_000).await?;
        tokio::time::sleep(SETTLE_TIME).await;
        let (mut sample, mut peak_bytes) = (Sample::default(), 0);
        let mut tick = tokio::time::interval(Duration::from_secs(1) / UPDATES_PER_SECOND);
        for (figure, compactions) in PHASES {
            let (written_before, mut payload) = (cluster.written_bytes()?, 0);
            for _ in 0..(compactions * bench.scale.0).ceil() as u64 {
                // Like kube-apiserver, the client retains the revisions of one interval.
                let retained = objects.revision;
                for _ in 0..UPDATES_PER_SECOND * COMPACTION_INTERVAL_SECONDS {
                    tick.tick().await;
                    payload += objects.update().await?;
                }
                client::compact(&url, retained).await?;
                peak_bytes = peak_bytes.max(cluster.disk_bytes());
            }
            let written = cluster.written_bytes()? - written_before;
            sample.set(figure, written as f64 / payload as f64);
        }
        sample.set("disk_mib", peak_bytes as f64 / f64::from(1 << 20));
        Ok(sample)
    })
}
