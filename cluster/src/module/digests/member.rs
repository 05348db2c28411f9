//! Sends the digests of this member's services to the other members, and compares the digests that
//! they send. A digest is a hash of a service's output or state, which reveals a service that has
//! diverged.

use super::{Difference, DigestKind};
use crate::{
    codecs::digest::ServiceDigest,
    diverged::StopDiverged,
    election::To,
    module::{error::ModuleError, member::Member},
};

impl Member {
    /// Sends the local services' digests to the other members, and compares all digests.
    pub(in crate::module) fn compare_services(&mut self) -> Result<(), ModuleError> {
        while let Some(said) = self.node.services.next_digest() {
            let said = ServiceDigest {
                member_id: self.settings.member_id,
                ..said
            };
            if self.settings.rules.ours() {
                // Under Aeron's rules the other members may run Aeron, which would drop the digest.
                self.peers.send_message(To::All, &said)?;
            }
            self.compare(said);
        }
        while let Some(said) = self.peers.next_digest() {
            let own = self.settings.member_id;
            let is_other = said.member_id != own && self.settings.members.contains(&said.member_id);
            if is_other {
                self.compare(said);
            }
        }
        Ok(())
    }

    fn compare(&mut self, said: ServiceDigest) {
        let members = self.settings.members.len();
        for difference in self.control.digests.take(said, members) {
            self.counters.on_difference();
            let ends = match self.node.context.stop_diverged {
                StopDiverged::Never => false,
                StopDiverged::State => difference.what == DigestKind::State,
                StopDiverged::Always => true,
            };
            let stops = ends && difference.member_id == Some(self.settings.member_id);
            self.node.report(error(&difference, stops));
        }
    }
}

fn error(difference: &Difference, stops: bool) -> ModuleError {
    let Difference {
        member_id,
        service_id,
        log: (from, to),
        what,
        digests: (digest, agreed),
    } = *difference;
    let what = what.text();
    match member_id {
        Some(member_id) => ModuleError::ServiceDiffers {
            member_id,
            service_id,
            from,
            to,
            what,
            digest,
            agreed,
            stops,
        },
        None => ModuleError::ServicesDiffer {
            service_id,
            from,
            to,
            what,
            digests: (digest, agreed),
        },
    }
}
