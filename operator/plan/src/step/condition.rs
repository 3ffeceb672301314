//! A condition with one of the reasons.

use metastore_crd::ConditionType;

use crate::Reason;

/// A condition to write into a status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionUpdate {
    /// Type of the condition.
    pub condition: ConditionType,
    /// Its status; `None` is `Unknown`.
    pub status: Option<bool>,
    pub reason: Reason,
    pub message: String,
}
