//! The first step of `undelete`: reads all objects of a namespace from the API server of the past,
//! and finds out which of them the live cluster has. It writes nothing.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail};
use kube::ResourceExt as _;
use kube::core::DynamicObject;
use serde_json::Value;

use super::kind::{Definition, Kind, ObjectId, Scope};
use super::plan::Options;
use super::server::{Answer, Objects as _, Server};
use super::state::{Live, Past, PastObject, check_namespace};
use super::volume::{items, volume_id};

/// The versions in which each kind is served, in the order in which they are tried. The key is the
/// API group and the name of the kind.
type Kinds = BTreeMap<(String, String), Vec<Kind>>;

pub(super) struct Survey<'a> {
    past_server: &'a Server,
    live_server: &'a Server,
    options: &'a Options,
    past: Past,
    live: Live,
}

impl<'a> Survey<'a> {
    pub(super) async fn read(
        past_server: &'a Server,
        live_server: &'a Server,
        options: &'a Options,
    ) -> anyhow::Result<(Past, Live)> {
        let mut survey = Self {
            past_server,
            live_server,
            options,
            past: Past::default(),
            live: Live::default(),
        };
        survey.read_namespace().await?;

        let kinds = survey.discover().await?;
        for versions in kinds.values() {
            // All versions of a kind have the same scope.
            if versions[0].scope == Scope::Namespace {
                survey.read_kind(versions).await?;
            }
        }
        survey.read_volumes_and_owners(&kinds).await?;
        Ok((survey.past, survey.live))
    }

    async fn read_namespace(&mut self) -> anyhow::Result<()> {
        let kind = Kind::namespace();
        let name = &self.past_server.namespace;
        let past = self.past_server.get(&kind, name).await?;
        let past = past.with_context(|| {
            format!("this past has no namespace {name}; serve a revision from before its deletion")
        })?;
        let live = self.live_server.get(&kind, name).await?;
        check_namespace(&past, live.as_ref())?;

        self.add(&kind, vec![past], Ok(live.into_iter().collect()));
        Ok(())
    }

    /// Returns the kinds whose objects are in the store of the past.
    async fn discover(&mut self) -> anyhow::Result<Kinds> {
        let server = self.past_server;
        let cluster_kind =
            |group, kind, plural| Kind::built_in(group, kind, plural, Scope::Cluster);

        // Aggregated groups, which a separate server serves behind the API server, are left out.
        // The API server of the past would forward their requests to that server in the live
        // cluster, which does not have the past.
        let services = cluster_kind("apiregistration.k8s.io/v1", "APIService", "apiservices");
        let aggregated = server.list(&services, aggregated_group).await?;
        let aggregated = BTreeSet::from_iter(server.require(aggregated)?);

        // Custom kinds are read from their definitions, because discovery can lack them just after
        // the API server has started.
        let definitions = cluster_kind(
            "apiextensions.k8s.io/v1",
            "CustomResourceDefinition",
            "customresourcedefinitions",
        );
        let custom = server.list(&definitions, |crd| Some(custom_kinds(&crd)));
        let mut found = server.require(custom.await?)?.concat();

        // The built-in kinds come from discovery.
        let mut group_versions = vec!["v1".to_owned()];
        for group in server.groups().await?.groups {
            let is_custom = found.iter().any(|kind| kind.resource.group == group.name);
            // The group `events.k8s.io` only repeats the events of the core group.
            if !is_custom && !aggregated.contains(&group.name) && group.name != "events.k8s.io" {
                let versions = group.versions.into_iter();
                group_versions.extend(versions.map(|version| version.group_version));
            }
        }

        for group_version in group_versions {
            for resource in server.resources(&group_version).await?.resources {
                let allows = |verb: &str| resource.verbs.iter().any(|allowed| allowed == verb);
                if allows("list") && allows("create") {
                    let scope = if resource.namespaced {
                        Scope::Namespace
                    } else {
                        Scope::Cluster
                    };
                    let mut kind =
                        Kind::built_in(&group_version, &resource.kind, &resource.name, scope);
                    kind.short_names = resource.short_names.unwrap_or_default();
                    found.push(kind);
                }
            }
        }

        self.past.aggregated_groups = aggregated.into_iter().collect();
        let mut kinds = Kinds::new();
        for kind in found {
            let key = (kind.resource.group.clone(), kind.resource.kind.clone());
            kinds.entry(key).or_default().push(kind);
        }
        Ok(kinds)
    }

    /// Reads a kind in the first version that both servers can list.
    async fn read_kind(&mut self, versions: &[Kind]) -> anyhow::Result<()> {
        let mut past_error = None;
        let mut only_in_the_past = None;
        for kind in versions {
            let past = match self.read_past_objects(kind).await? {
                Ok(past) => past,
                Err(status) => {
                    past_error.get_or_insert(status.message);
                    continue;
                }
            };

            // The live cluster is not asked if no object of this kind will be created.
            if kind.skip_reason().is_some() || past.is_empty() {
                self.add(kind, past, Ok(Vec::new()));
                return Ok(());
            }

            let names: BTreeSet<_> = past.iter().map(DynamicObject::name_any).collect();
            let namesake = |live: DynamicObject| names.contains(&live.name_any()).then_some(live);
            let live = self.live_server.list(kind, namesake).await?;
            if live.is_ok() {
                self.add(kind, past, live);
                return Ok(());
            }
            only_in_the_past.get_or_insert((kind, past, live));
        }

        // No version can be listed by both servers. If the past can list one, `add` records its
        // objects as refused by the live cluster. `None` means that the past can list no version.
        let kind = &versions[0];
        let message = past_error.unwrap_or_default();
        match only_in_the_past {
            Some((kind, past, live)) => self.add(kind, past, live),
            // Without the claims, nothing shows which workloads would start without their data.
            None if kind.id("").is_claim() => bail!("the past cannot list {kind}: {message}"),
            // Events never return, so it is no problem that they are unreadable.
            None if kind.key() == ("", "Event") => {}
            None => self.past.unreadable.push((kind.clone(), message)),
        }
        Ok(())
    }

    /// Lists a kind in the past. One unreadable object fails the whole list, and the API cannot
    /// list only the names. In that case, the objects that `--only` names are read one by one.
    async fn read_past_objects(&self, kind: &Kind) -> anyhow::Result<Answer<Vec<DynamicObject>>> {
        let is_skipped = kind.skip_reason().is_some();
        // Only the metadata is kept of an object that will not be created.
        let extract = |mut object: DynamicObject| {
            if is_skipped {
                object.data = Value::Null;
                object.metadata.managed_fields = None;
            }
            Some(object)
        };
        let list = self.past_server.list(kind, extract).await?;

        match self.options.selected_names(kind) {
            // Claims are never read one by one. The plan would not know the claims that `--only`
            // does not name, and would start workloads without their data.
            Some(names) if list.is_err() && !kind.id("").is_claim() => {
                self.past_server.get_each(kind, &names).await
            }
            _ => Ok(list),
        }
    }

    /// Records the past and the live objects of a kind. If the live cluster could not list the
    /// kind, all its past objects count as refused.
    fn add(&mut self, kind: &Kind, past: Vec<DynamicObject>, live: Answer<Vec<DynamicObject>>) {
        let mut refusal = None;
        match live {
            Ok(live) => {
                let objects = live.into_iter();
                let objects = objects.map(|object| (kind.id(&object.name_any()), object));
                self.live.objects.extend(objects);
            }
            Err(status) if status.code == 404 => {
                let version = &kind.resource.version;
                refusal = Some(format!(
                    "the live cluster does not serve {kind} in {version}"
                ));
            }
            Err(status) => {
                let message = status.message;
                refusal = Some(format!("the live cluster cannot list {kind}: {message}"));
            }
        }

        for object in past {
            let id = kind.id(&object.name_any());
            if let Some(refusal) = &refusal {
                self.live.refusals.insert(id.clone(), refusal.clone());
            }
            let kind = kind.clone();
            self.past.objects.insert(id, PastObject { kind, object });
        }
    }

    /// Reads the live objects without a namespace to which past objects refer: the volumes of
    /// claims, and owners.
    async fn read_volumes_and_owners(&mut self, kinds: &Kinds) -> anyhow::Result<()> {
        let mut ids = BTreeSet::new();
        for (id, past) in &self.past.objects {
            if id.is_claim() {
                ids.extend(volume_id(&past.object));
            }
            if past.kind.skip_reason().is_none() {
                let owners = past.object.owner_references().iter();
                ids.extend(owners.map(ObjectId::of_owner));
            }
        }

        for id in ids {
            let versions = kinds.get(&(id.group.clone(), id.kind.clone()));
            let versions = versions.into_iter().flatten();
            for kind in versions.filter(|kind| kind.scope == Scope::Cluster) {
                if let Some(object) = self.live_server.get(kind, &id.name).await? {
                    self.live.objects.insert(id, object);
                    break;
                }
            }
        }
        Ok(())
    }
}

/// Returns the API group of an APIService, if another server serves that group.
fn aggregated_group(service: DynamicObject) -> Option<String> {
    let spec = &service.data["spec"];
    if spec["service"].is_null() {
        return None;
    }
    spec["group"].as_str().map(str::to_owned)
}

/// Returns one kind for each served version of a CustomResourceDefinition. The stored version is
/// first, because it needs no conversion webhook, which may have been deleted, too.
fn custom_kinds(definition: &DynamicObject) -> Vec<Kind> {
    let spec = &definition.data["spec"];
    let names = &spec["names"];
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();

    let versions = items(&spec["versions"]).filter(|version| version["served"] == true);
    let mut versions: Vec<_> = versions.collect();
    versions.sort_by_key(|version| version["storage"] != true);
    let kinds = versions.into_iter().map(|version| Kind {
        short_names: items(&names["shortNames"]).map(text).collect(),
        definition: Definition::Custom {
            has_status_subresource: !version["subresources"]["status"].is_null(),
        },
        ..Kind::built_in(
            &format!("{}/{}", text(&spec["group"]), text(&version["name"])),
            &text(&names["kind"]),
            &text(&names["plural"]),
            if spec["scope"] == "Namespaced" {
                Scope::Namespace
            } else {
                Scope::Cluster
            },
        )
    });
    kinds.collect()
}
