//! Steps that change objects in Kubernetes, or the operator's record.

use metastore_crd::Metadata;
use metastore_plan::{StatefulSetState, Step};

use super::{Violation, World};
use crate::template;

impl World {
    pub(super) fn change_objects(&mut self, step: &Step) -> Result<(), Violation> {
        match step {
            Step::CreateStatefulSet { replicas } => {
                let last = self.record.rollout.template.clone();
                let template = last.unwrap_or_else(|| self.issuer.template(template::GOOD));
                let incarnation = self.pods.values().map(|pod| pod.incarnation).min();
                self.set.get_or_insert(StatefulSetState {
                    replicas: *replicas,
                    first: 0,
                    template,
                    incarnation: incarnation.unwrap_or(self.record.incarnation),
                    storage: self.storage,
                    class: self.class.clone(),
                    records_class: true,
                    claim_metadata: Metadata::default(),
                    halted: None,
                });
                self.set_version += 1;
            }
            Step::Scale { to, .. } => self.scale(0, *to),
            Step::StartSurvivor { survivor } => self.scale(*survivor, survivor + 1),
            Step::SetTemplate { template } => {
                if !self.guarded && self.changes_too_early(template) {
                    return Err(
                        "a pod that fails now is created again from an untested template".into(),
                    );
                }
                self.set.as_mut().unwrap().template.clone_from(template);
                self.set_version += 1;
            }
            Step::SetHaltedMember { ordinal } => {
                self.set.as_mut().unwrap().halted = *ordinal;
                self.set_version += 1;
            }
            Step::RecordInitialVolumes { volumes } => self.record_initial_volumes(volumes),
            Step::RecordVolume { ordinal, volume } => {
                let identity = metastore_plan::VolumeIdentity {
                    volume: volume.clone(),
                    initial_members: None,
                };
                self.record.volumes.insert(*ordinal, identity);
                self.record_version += 1;
            }
            Step::AssignVolume {
                ordinal,
                pod,
                volume,
                mode,
            } => {
                if let Some(waiting) = self
                    .pods
                    .get_mut(ordinal)
                    .filter(|waiting| waiting.uid.to_string() == *pod)
                {
                    waiting.assigned = Some((volume.parse().unwrap(), mode.clone()));
                }
            }
            _ => unreachable!("{step:?} changes no objects"),
        }
        Ok(())
    }

    fn scale(&mut self, first: i32, end: i32) {
        let set = self.set.as_mut().unwrap();
        (set.first, set.replicas) = (first, end);
        self.set_version += 1;
        self.pods
            .retain(|ordinal, _| (first..end).contains(ordinal));
    }

    fn record_initial_volumes(&mut self, volumes: &[String]) {
        let initial_members = Some(i32::try_from(volumes.len()).unwrap());
        let identity = |volume: &String| metastore_plan::VolumeIdentity {
            volume: volume.clone(),
            initial_members,
        };
        self.record.volumes = (0..).zip(volumes.iter().map(identity)).collect();
        self.record_version += 1;
    }
}
