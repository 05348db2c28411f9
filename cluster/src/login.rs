//! The credentials with which a node's components authenticate to archives (08 §7.4).

use std::{fmt, sync::Arc};

use taranis_archive::client::{ArchiveContext, ArchiveError, Connect};
use taranis_runtime::clock::Now;
use taranis_transport::{client::Aeron, security::CredentialsSupplier};

/// Credentials of a program's own, for parts that open many sessions on several threads: each session gets a clone of one supplier.
#[derive(Clone)]
pub struct Credentials(Arc<dyn Fn() -> Box<dyn CredentialsSupplier> + Send + Sync>);

impl Credentials {
    /// Those that this supplier gives. It is called in agents' turns, and must not wait.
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

/// Where an archive is, and what it is shown.
#[derive(Clone, Debug, Default)]
pub(crate) struct ArchiveLogin {
    pub(crate) context: ArchiveContext,
    /// In the place of the context's.
    pub(crate) credentials: Option<Credentials>,
}

impl ArchiveLogin {
    pub(crate) const fn new(context: ArchiveContext) -> Self {
        Self {
            context,
            credentials: None,
        }
    }

    /// With other settings.
    pub(crate) fn with(&self, context: ArchiveContext) -> Self {
        Self {
            context,
            credentials: self.credentials.clone(),
        }
    }

    pub(crate) fn connect(&self, aeron: &Aeron, now: Now) -> Result<Connect, ArchiveError> {
        let connect = Connect::new(self.context.clone(), aeron, now)?;
        Ok(match &self.credentials {
            Some(credentials) => connect.with_supplier(credentials.supplier()),
            None => connect,
        })
    }

    /// For an archive that comes in this node's name, and can answer no challenge.
    pub(crate) fn encoded_credentials(&self) -> Vec<u8> {
        match &self.credentials {
            Some(credentials) => credentials.supplier().encoded_credentials(),
            None => self.context.credentials.as_bytes().to_vec(),
        }
    }
}
