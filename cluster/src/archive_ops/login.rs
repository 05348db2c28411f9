//! The credentials with which a node's components authenticate to archives (08 §7.4).

use std::{fmt, sync::Arc};

use taranis_archive::client::{ArchiveContext, ArchiveError, Connect};
use taranis_runtime::clock::Now;
use taranis_transport::{client::Aeron, security::CredentialsSupplier};

/// Credentials supplied by the application, for components that open many sessions on several
/// threads. Each session gets its own clone of the supplier.
#[derive(Clone)]
pub struct Credentials(Arc<dyn Fn() -> Box<dyn CredentialsSupplier> + Send + Sync>);

impl Credentials {
    /// Creates credentials from `supplier`. The supplier is called from agents' duty cycles, so it
    /// must not block.
    pub fn new(supplier: impl CredentialsSupplier + Clone + Sync + 'static) -> Self {
        Self(Arc::new(move || Box::new(supplier.clone())))
    }

    pub(crate) fn supplier(&self) -> Box<dyn CredentialsSupplier> {
        (self.0)()
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials")
    }
}

/// The connection settings and credentials for an archive.
#[derive(Clone, Debug, Default)]
pub struct ArchiveLogin {
    context: ArchiveContext,
    /// If set, these override the credentials in `context`.
    credentials: Option<Credentials>,
}

impl ArchiveLogin {
    /// Returns a login with these settings.
    pub const fn new(context: ArchiveContext) -> Self {
        Self {
            context,
            credentials: None,
        }
    }

    pub(crate) const fn context(&self) -> &ArchiveContext {
        &self.context
    }

    pub(crate) fn set_credentials(&mut self, credentials: Option<Credentials>) {
        self.credentials = credentials;
    }

    /// Returns a login with the same supplier of credentials and a different context.
    pub(crate) fn with(&self, context: ArchiveContext) -> Self {
        Self {
            context,
            credentials: self.credentials.clone(),
        }
    }

    pub(crate) fn connect(&self, aeron: &Aeron, now: Now) -> Result<Connect, ArchiveError> {
        let connect = Connect::new(self.context.clone(), aeron, now)?.with_sole_archive();
        Ok(match &self.credentials {
            Some(credentials) => connect.with_supplier(credentials.supplier()),
            None => connect,
        })
    }

    /// Returns the encoded credentials, for an archive that connects on this node's behalf and
    /// cannot answer a challenge.
    pub(crate) fn encoded_credentials(&self) -> Vec<u8> {
        match &self.credentials {
            Some(credentials) => credentials.supplier().encoded_credentials(),
            None => self.context.credentials.as_bytes().to_vec(),
        }
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::FreshDir;
    use taranis_transport::client::{Image, ImageHandlers, Subscription};

    use super::*;
    use crate::test_driver::{CYCLES_MAX, TestDriver};

    /// Either of two archives on one control stream could answer, and the wrong one lacks the
    /// node's recordings.
    #[test]
    fn a_component_connects_only_while_one_archive_reads_its_control_stream() {
        let fresh = FreshDir::in_shm("login-two-archives");
        let (mut driver, aeron) = TestDriver::start(&fresh);
        let login = ArchiveLogin::new(ArchiveContext {
            control_channel: "aeron:ipc".to_owned(),
            control_response_channel: "aeron:ipc".to_owned(),
            ..ArchiveContext::default()
        });
        let [mut own, foreign] = [(); 2].map(|()| {
            let (stream_id, handlers) = (login.context.control_stream_id, ImageHandlers::default());
            let pending = aeron.async_add_subscription("aeron:ipc", stream_id, handlers);
            driver.wait(pending.unwrap())
        });
        let now = Now::read();
        let mut connect = login.connect(&aeron, now).unwrap();
        let mut has_request = |archive: &mut Subscription| {
            driver.turn();
            assert!(connect.poll(&aeron, now).unwrap().is_none());
            archive.images().first().map(Image::has_data)
        };
        assert!((0..CYCLES_MAX).any(|_| has_request(&mut own).is_some()));
        assert!((0..100).all(|_| has_request(&mut own) == Some(false)));
        drop(foreign);
        assert!((0..CYCLES_MAX).any(|_| has_request(&mut own) == Some(true)));
    }
}
