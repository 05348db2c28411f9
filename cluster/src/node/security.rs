//! The access control and credentials of the components that a node builder adds.

use std::{io::ErrorKind, path::Path};

use taranis_transport::security::{
    AccessControl, Authenticator, PasswordQueue, PasswordWorker, UserAuthenticator, Users,
};

use super::{
    agents::{Agents, CredentialOverrides},
    environment::Environment,
    error::NodeError,
};

/// What the application has set, and the authenticators for the users files of the settings.
#[derive(Default)]
pub(crate) struct Security {
    /// The access control for the next archive and the next consensus module to be added.
    pub(super) archive: AccessControl,
    pub(super) cluster: AccessControl,
    pub(super) credentials: CredentialOverrides,
    /// The queue of the password verification worker. It is created when the first users file is
    /// loaded.
    passwords: Option<PasswordQueue>,
}

impl Security {
    /// Returns an authenticator for the users in `file`, if there is one. The first file adds the
    /// password verification worker to `agents`.
    pub(super) fn users(
        &mut self,
        section: &str,
        file: Option<&Path>,
        environment: &mut Environment,
        agents: &mut Agents,
    ) -> Result<Option<Box<dyn Authenticator>>, NodeError> {
        let Some(file) = file else {
            return Ok(None);
        };
        let refused = |fault: String| {
            let fault = format!("{section}.users=`{}` is refused: {fault}", file.display());
            NodeError::contradiction(fault)
        };
        let read = match environment.secrets.read(file) {
            // The file may be a pipe.
            Err(error) if error.kind() == ErrorKind::InvalidInput => environment.disk.read(file),
            read => read,
        };
        let read = read.map_err(|error| refused(format!("{error}; expected a readable file")))?;
        let users = Users::parse(&read).map_err(|error| refused(error.to_string()))?;
        let queue = self.passwords.get_or_insert_with(|| {
            let (worker, queue) = PasswordWorker::new();
            agents.push(("passwords", Box::new(worker)));
            queue
        });
        Ok(Some(Box::new(UserAuthenticator::new(users, queue.clone()))))
    }
}
