//! The client with which all subcommands reach Kubernetes. It uses the kubeconfig, the context and
//! the namespace that the user has selected.

use anyhow::{Context as _, anyhow};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::core::NamespaceResourceScope;
use kube::{Api, Client, Config, Resource};
use metastore_crd::MetaStoreCluster;

use crate::common_arguments::KubeArgs;

pub(crate) struct KubeClient {
    client: Client,
    pub(crate) namespace: String,
}

impl KubeClient {
    /// Reads the kubeconfig like kubectl. This sends no request.
    pub(crate) async fn connect(target: &KubeArgs) -> anyhow::Result<Self> {
        let options = KubeConfigOptions {
            context: target.context.clone(),
            ..KubeConfigOptions::default()
        };
        let config = match &target.kubeconfig {
            Some(file) => {
                Config::from_custom_kubeconfig(Kubeconfig::read_from(file)?, &options).await?
            }
            None if options.context.is_some() => Config::from_kubeconfig(&options).await?,
            None => Config::infer().await?,
        };

        let namespace = target.namespace.clone();
        Ok(Self {
            namespace: namespace.unwrap_or_else(|| config.default_namespace.clone()),
            client: Client::try_from(config)?,
        })
    }

    pub(crate) fn client(&self) -> Client {
        self.client.clone()
    }

    pub(crate) fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(crate) fn all_namespaces<K: Resource<DynamicType = ()>>(&self) -> Api<K> {
        Api::all(self.client.clone())
    }

    /// Returns the MetaStoreCluster with this name, or an error if it does not exist.
    pub(crate) async fn cluster(&self, name: &str) -> anyhow::Result<MetaStoreCluster> {
        let result = self.api::<MetaStoreCluster>().get(name).await;
        result
            .map_err(api_error_message)
            .with_context(|| format!("cluster {name} in the namespace {}", self.namespace))
    }
}

/// Turns an error of the API server into one that has only its message, which is what the user
/// needs.
pub(crate) fn api_error_message(error: kube::Error) -> anyhow::Error {
    match error {
        // The API server sends this text if it does not even know the kind of the object.
        kube::Error::Api(status) if status.message == "404 page not found" => {
            anyhow!("the custom resources of MetaStore do not exist: install the operator")
        }
        kube::Error::Api(status) => anyhow!(status.message),
        error => error.into(),
    }
}
