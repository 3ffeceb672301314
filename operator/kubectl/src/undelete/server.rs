//! The requests that `undelete` sends to an API server, either the live one or that of the past.
//! None of them deletes or replaces an object.

use std::time::Duration;

use anyhow::{Context as _, anyhow};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{APIGroupList, APIResourceList};
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::core::{DynamicObject, Status};
use kube::{Api, Client, ResourceExt as _};
use serde_json::Value;

use super::content::FIELD_MANAGER;
use super::kind::{Kind, Scope};
use super::state::Identity;

/// An API server gives up on a request after a minute. This timeout is needed because the client
/// retries some requests for much longer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(70);
const PAGE_SIZE: u32 = 100;

/// The response of the API server: a value, or its refusal. A request that gets no response is an
/// outer error instead, which ends the run, because its effect is unknown.
pub(super) type Answer<T> = Result<T, Box<Status>>;

/// The part of an object to which a patch is sent.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Object,
    Status,
}

/// The requests that `apply` needs to carry out a plan. Tests implement them without an API server.
pub(super) trait Objects {
    async fn get(&self, kind: &Kind, name: &str) -> anyhow::Result<Option<DynamicObject>>;

    async fn create(
        &self,
        kind: &Kind,
        object: &DynamicObject,
    ) -> anyhow::Result<Answer<DynamicObject>>;

    /// Sends a merge patch.
    async fn patch(
        &self,
        kind: &Kind,
        name: &str,
        part: Part,
        patch: &Value,
    ) -> anyhow::Result<Answer<DynamicObject>>;
}

/// One API server, and the namespace that is being restored.
pub(super) struct Server {
    pub(super) client: Client,
    pub(super) namespace: String,
    /// How errors name this server.
    pub(super) description: String,
}

impl Server {
    /// Returns which Kubernetes this server belongs to, and the current revision of its store.
    pub(super) async fn identify(&self) -> anyhow::Result<Identity> {
        let system = self.get(&Kind::namespace(), "kube-system").await?;
        let cluster = system.and_then(|namespace| namespace.uid());
        let cluster = cluster
            .with_context(|| format!("{} has no namespace kube-system", self.description))?;

        let namespaces = self.api(&Kind::namespace());
        let parameters = ListParams::default().limit(1);
        let list = self.send(namespaces.list(&parameters)).await?;
        let list = self.require(list)?;
        let revision = list.metadata.resource_version.unwrap_or_default().parse();
        let revision = revision.with_context(|| format!("{} has no revision", self.description))?;
        Ok(Identity { cluster, revision })
    }

    pub(super) async fn groups(&self) -> anyhow::Result<APIGroupList> {
        self.require(self.send(self.client.list_api_groups()).await?)
    }

    pub(super) async fn resources(&self, group_version: &str) -> anyhow::Result<APIResourceList> {
        let answer = if group_version.contains('/') {
            let request = self.client.list_api_group_resources(group_version);
            self.send(request).await?
        } else {
            let request = self.client.list_core_api_resources(group_version);
            self.send(request).await?
        };
        self.require(answer)
    }

    /// Lists the objects of a kind in pages, and keeps only what `extract` returns for each.
    pub(super) async fn list<T>(
        &self,
        kind: &Kind,
        extract: impl Fn(DynamicObject) -> Option<T>,
    ) -> anyhow::Result<Answer<Vec<T>>> {
        let api = self.api(kind);
        let mut parameters = ListParams::default().limit(PAGE_SIZE);
        let mut extracted = Vec::new();
        loop {
            let page = match self.send(api.list(&parameters)).await? {
                Ok(page) => page,
                Err(status) => return Ok(Err(status)),
            };
            extracted.extend(page.items.into_iter().filter_map(&extract));
            match page.metadata.continue_ {
                Some(token) if !token.is_empty() => parameters.continue_token = Some(token),
                _ => return Ok(Ok(extracted)),
            }
        }
    }

    /// Returns those of the named objects that exist, or the first refusal.
    pub(super) async fn get_each(
        &self,
        kind: &Kind,
        names: &[&str],
    ) -> anyhow::Result<Answer<Vec<DynamicObject>>> {
        let mut objects = Vec::new();
        for name in names {
            match self.send(self.api(kind).get(name)).await? {
                Ok(object) => objects.push(object),
                Err(status) if status.code == 404 => {}
                Err(mut status) => {
                    status.message = format!("{}: {}", kind.id(name), status.message);
                    return Ok(Err(status));
                }
            }
        }
        Ok(Ok(objects))
    }

    /// Turns a refusal into an error that ends the run.
    pub(super) fn require<T>(&self, answer: Answer<T>) -> anyhow::Result<T> {
        answer.map_err(|status| anyhow!("{}: {}", self.description, status.message))
    }

    fn api(&self, kind: &Kind) -> Api<DynamicObject> {
        let client = self.client.clone();
        match kind.scope {
            Scope::Cluster => Api::all_with(client, &kind.resource),
            Scope::Namespace => Api::namespaced_with(client, &self.namespace, &kind.resource),
        }
    }

    async fn send<T>(
        &self,
        request: impl Future<Output = kube::Result<T>>,
    ) -> anyhow::Result<Answer<T>> {
        let server = &self.description;
        match tokio::time::timeout(REQUEST_TIMEOUT, request).await {
            Ok(Ok(value)) => Ok(Ok(value)),
            Ok(Err(kube::Error::Api(status))) => Ok(Err(status)),
            Ok(Err(error)) => {
                let error = anyhow::Error::new(error);
                Err(anyhow!("no answer from {server}: {}", error.root_cause()))
            }
            Err(_) => Err(anyhow!("no answer from {server} in {REQUEST_TIMEOUT:?}")),
        }
    }
}

impl Objects for Server {
    async fn get(&self, kind: &Kind, name: &str) -> anyhow::Result<Option<DynamicObject>> {
        match self.send(self.api(kind).get(name)).await? {
            Err(status) if status.code == 404 => Ok(None),
            answer => self.require(answer).map(Some),
        }
    }

    async fn create(
        &self,
        kind: &Kind,
        object: &DynamicObject,
    ) -> anyhow::Result<Answer<DynamicObject>> {
        let parameters = PostParams {
            field_manager: Some(FIELD_MANAGER.to_owned()),
            ..PostParams::default()
        };
        self.send(self.api(kind).create(&parameters, object)).await
    }

    async fn patch(
        &self,
        kind: &Kind,
        name: &str,
        part: Part,
        patch: &Value,
    ) -> anyhow::Result<Answer<DynamicObject>> {
        let api = self.api(kind);
        let parameters = PatchParams {
            field_manager: Some(FIELD_MANAGER.to_owned()),
            ..PatchParams::default()
        };
        let patch = Patch::Merge(patch);
        match part {
            Part::Object => self.send(api.patch(name, &parameters, &patch)).await,
            Part::Status => self.send(api.patch_status(name, &parameters, &patch)).await,
        }
    }
}
