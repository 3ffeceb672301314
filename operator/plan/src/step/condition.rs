//! A condition as this crate computes it, with a typed [`Reason`]. The operator converts it into a
//! condition of Kubernetes when it writes a status.

use metastore_crd::ConditionType;

use crate::Reason;

/// A condition to write into a status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionUpdate {
    pub condition: ConditionType,
    /// Whether the condition is true. `None` stands for `Unknown`.
    pub status: Option<bool>,
    pub reason: Reason,
    pub message: String,
}

impl ConditionUpdate {
    pub fn new(
        condition: ConditionType,
        status: impl Into<Option<bool>>,
        reason: Reason,
        message: impl Into<String>,
    ) -> Self {
        Self {
            condition,
            status: status.into(),
            reason,
            message: message.into(),
        }
    }
}
