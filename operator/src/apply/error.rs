//! The error of a step or a write of a reconcile pass. The controller for clusters reports it, and
//! tries again with a new observation.

use crate::events::error_text;

/// Why a step or a write has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{}", error_text(.0))]
    Kubernetes(#[from] kube::Error),
    #[error("{}: {}", .0.code(), .0.message())]
    Members(#[from] tonic::Status),
    /// A key or certificate could not be generated or parsed.
    #[error("{0}")]
    Issue(#[from] rcgen::Error),
    /// An object that the step or write needs was not observed, or no longer exists. The next pass
    /// observes the cluster again.
    #[error("the cluster has changed since it was observed")]
    Outdated,
}
