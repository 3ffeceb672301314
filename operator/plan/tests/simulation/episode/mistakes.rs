//! An episode in which a user requests what Kubernetes cannot carry out, and then corrects the spec. Within 30 seconds no object
//! has the wrong value any more, and the cluster reaches the requested state without any other help.

use std::time::Duration;

use metastore_plan::{Health, JobInputs};
use rand::RngExt as _;

use super::{Conditions, Episode, MAX_PASSES};
use crate::maintenance::STORAGE;
use crate::template;
use crate::world::Violation;
use crate::world::claims::{MISSING_CLASS, REFUSED_SIZE};

const MAX_CORRECTION_TIME: Duration = Duration::from_secs(30);

/// The ways in which a field reaches Kubernetes. The other objects of a cluster are applied in every pass.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mistake {
    /// A field of the pod template, such as `scheduling.nodeSelector`, `image` or `extraArgs`.
    Template(&'static str),
    Class,
    Size,
    /// A field of `bootstrap`, which the Job for the initial data reads.
    Source,
    /// A field that this Job shares with the members' pods.
    JobSettings,
}

/// A pod has no node, is never ready, or crashes; a claim gets no volume, or is refused; a Job does not start.
pub(crate) const MISTAKES: [Mistake; 7] = [
    Mistake::Template(template::UNSCHEDULABLE),
    Mistake::Template("1"),
    Mistake::Template("3"),
    Mistake::Class,
    Mistake::Size,
    Mistake::Source,
    Mistake::JobSettings,
];

pub(crate) fn run(mistake: Mistake, seed: u64) -> Result<(), Violation> {
    let mut episode = Episode::new(&[], Conditions::Exact, seed);
    let result = episode.make_and_correct(mistake);
    result.map_err(|violation| episode.describe(&violation))
}

impl Episode<'_> {
    fn make_and_correct(&mut self, mistake: Mistake) -> Result<(), Violation> {
        self.observed.cluster.spec.replicas = 2 * self.random.random_range(0..3) + 1;
        let is_in_job = matches!(mistake, Mistake::Source | Mistake::JobSettings);
        let is_running = !is_in_job && self.random.random_bool(0.7);
        if is_running {
            self.wait_until_stable()?;
        }
        self.request(mistake, 0);
        // The mistake also meets a member that joins, or one that needs a new volume.
        match self.random.random_range(0..4) {
            0 => self.observed.cluster.spec.replicas += 2,
            1 if is_running && self.world.can_lose_volume(0) => self.world.lose_volume(0),
            _ => {}
        }
        for _ in 0..self.random.random_range(1..50) {
            self.reconcile()?;
        }
        // The user takes the change back, or requests what was meant.
        let correction = self.random.random_range(1..=3);
        self.request(mistake, correction);
        if self.time_until_undone(mistake)? > MAX_CORRECTION_TIME {
            return Err(format!(
                "the wrong value remains after correction {correction}"
            ));
        }
        self.wait_until_stable()?;
        let is_too_large = |size: i64| size > self.world.storage && self.world.voters() > 1;
        if self
            .world
            .disks
            .values()
            .any(|disk| is_too_large(disk.size))
        {
            return Err("a volume has not become smaller".into());
        }
        Ok(())
    }

    /// Names a backup that cannot be read for a few passes, before the source of the spec.
    pub(super) fn misspell_source(&mut self) -> Result<(), Violation> {
        let source = self.observed.cluster.spec.bootstrap.clone();
        self.request(Mistake::Source, 0);
        for _ in 0..3 {
            self.reconcile()?;
        }
        self.observed.cluster.spec.bootstrap = source;
        self.world.initial_job.mistake = None;
        Ok(())
    }

    /// Returns how long the operator pauses until no object has the wrong value. Passes in which the simulation lets a member
    /// lag, or cuts the operator off, do not count.
    fn time_until_undone(&mut self, mistake: Mistake) -> Result<Duration, Violation> {
        let mut elapsed = Duration::ZERO;
        for _ in 0..MAX_PASSES {
            if !self.has_wrong_value(mistake) {
                return Ok(elapsed);
            }
            let pause = self.reconcile()?.requeue_after;
            let is_disturbed = match &self.observed.members {
                Some(members) => members
                    .iter()
                    .any(|member| member.health == Health::Lagging),
                None => self.world.serves(),
            };
            if !is_disturbed {
                elapsed += pause;
            }
        }
        Ok(Duration::MAX)
    }

    /// Sets the field to one of four values: the wrong one, the initial one, and two other valid ones.
    fn request(&mut self, mistake: Mistake, value: usize) {
        let storage = &mut self.observed.cluster.spec.storage;
        match mistake {
            Mistake::Template(wrong) => {
                self.observed.template = [wrong, template::GOOD, "4", "5"][value].into();
            }
            Mistake::Class => {
                let class = [Some(MISSING_CLASS), None, Some("fast"), Some("slow")][value];
                self.world.class = class.map(str::to_owned);
                storage.class_name.clone_from(&self.world.class);
            }
            Mistake::Size => {
                self.world.storage = [REFUSED_SIZE, STORAGE, 2 * STORAGE, STORAGE / 2][value];
                storage.size = self.world.storage.to_string();
            }
            Mistake::Source => self.request_job(value, 0, value == 0),
            Mistake::JobSettings => self.request_job(0, value, value == 0),
        }
    }

    /// Requests initial data from the backup with this number, and an image with that one.
    fn request_job(&mut self, backup: usize, image: usize, is_wrong: bool) {
        let cluster = &mut self.observed.cluster;
        let bootstrap = format!("{{restore: {{backupName: backup-{backup}}}}}");
        cluster.spec.bootstrap = serde_yaml::from_str(&bootstrap).unwrap();
        cluster.default_image = format!("image-{image}");
        self.world.initial_job.mistake = is_wrong.then(|| JobInputs::for_bootstrap(cluster));
    }

    fn has_wrong_value(&self, mistake: Mistake) -> bool {
        let (world, set) = (&self.world, self.world.set.as_ref());
        match mistake {
            Mistake::Template(wrong) => {
                let pods = world.pods.values().map(|pod| &pod.template);
                let mut templates = pods.chain(set.map(|set| &set.template));
                templates.any(|template| template == wrong)
            }
            Mistake::Class => {
                let claims = world.disks.values().map(|disk| &disk.class);
                let mut classes = claims.chain(set.map(|set| &set.class));
                classes.any(|class| class.as_deref() == Some(MISSING_CLASS))
            }
            Mistake::Size => set.is_some_and(|set| set.storage == REFUSED_SIZE),
            Mistake::Source | Mistake::JobSettings => world.initial_job.blocked.is_some(),
        }
    }
}
