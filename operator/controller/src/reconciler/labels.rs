//! The labels of the objects that belong to clusters.

pub use mainstay_operator_act::labels::{
    INSTANCE, MANAGED_BY, METRICS_PORT, NAME, OPERATOR, PRODUCT, ROLE,
};

/// Selects all objects that the operator has created for clusters, except backup jobs: their label `app.kubernetes.io/name` has
/// another value.
pub fn selector() -> String {
    format!("{MANAGED_BY}={OPERATOR},{NAME}={PRODUCT}")
}
