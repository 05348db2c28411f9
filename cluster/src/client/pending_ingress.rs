//! The ingress publication to one member (`PendingIngress`), both while the driver is adding it and
//! once it is ready.

use taranis_transport::client::{Aeron, ExclusivePublication, Pending};

use super::{context::ClusterContext, endpoints::Endpoints, error::ClusterError};

/// An ingress publication to one member. Adding it is retried after temporary errors.
#[derive(Debug)]
pub(super) struct PendingIngress {
    pub(super) member_id: i32,
    adding: Adding,
}

#[derive(Debug)]
enum Adding {
    Add,
    Pending(Pending<ExclusivePublication>),
    Added(Box<ExclusivePublication>),
    /// The driver permanently refused to add the publication.
    Refused,
    Vacant,
}

impl PendingIngress {
    pub(super) const fn to(member_id: i32) -> Self {
        Self {
            member_id,
            adding: Adding::Add,
        }
    }

    /// Requests the publication, or polls the pending request.
    pub(super) fn advance(
        &mut self,
        aeron: &Aeron,
        (context, endpoints): (&ClusterContext, &Endpoints),
    ) -> Result<(), ClusterError> {
        let next = match &mut self.adding {
            Adding::Add => {
                let channel = endpoints.channel_of(&context.ingress_channel, self.member_id)?;
                let asked =
                    aeron.async_add_exclusive_publication(&channel, context.ingress_stream_id);
                asked.map(Adding::Pending)
            }
            Adding::Pending(pending) => match pending.poll().transpose() {
                Some(Err(error)) if !error.is_temporary() => {
                    self.adding = Adding::Refused;
                    return Err(error.into());
                }
                Some(answer) => answer.map(|added| Adding::Added(Box::new(added))),
                None => return Ok(()),
            },
            Adding::Added(_) | Adding::Refused | Adding::Vacant => return Ok(()),
        };
        self.adding = match next {
            Ok(next) => next,
            Err(error) if error.is_temporary() => Adding::Add,
            Err(error) => return Err(error.into()),
        };
        Ok(())
    }

    /// Returns whether the driver has permanently refused the publication.
    pub(super) const fn is_refused(&self) -> bool {
        matches!(self.adding, Adding::Refused)
    }

    pub(super) fn is_connected(&self) -> bool {
        matches!(&self.adding, Adding::Added(publication) if publication.is_connected())
    }

    /// Takes the publication if it has been added. Later calls return `None`.
    pub(super) fn take(&mut self) -> Option<ExclusivePublication> {
        match std::mem::replace(&mut self.adding, Adding::Vacant) {
            Adding::Added(publication) => Some(*publication),
            adding => {
                self.adding = adding;
                None
            }
        }
    }
}
