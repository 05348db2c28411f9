//! Keeps the example auction off another service's log.

use crate::{
    admin::local::files::mark_at,
    node::{NodeError, NodeSettings},
    service::mark_name,
    storage::mark::is_of_own_service,
};

/// Refuses to run the example in a cluster directory that another service has used.
///
/// # Errors
/// Fails with the file that shows it, and with what to do.
pub fn check_example_service(settings: &NodeSettings) -> Result<(), NodeError> {
    let dir = &settings.cluster.context.dir;
    let name = mark_name(settings.cluster.components.service_id);
    if !matches!(mark_at(dir, &name), Ok(Some(mark)) if is_of_own_service(&mark)) {
        return Ok(());
    }
    Err(NodeError::contradiction(format!(
        "cluster.service=`auction` is invalid, because another service has used {}. Start that \
         service's own program, or set cluster.service = \"none\" and start its container",
        dir.display()
    )))
}
