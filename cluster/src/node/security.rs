//! The access control and credentials of the components that a node builder adds.

use std::{io::ErrorKind, path::Path};

use taranis_runtime::io::whole_file::SMALL_FILE_MAX;
use taranis_transport::{
    driver::encryption::{PlainTraffic, PlainTrafficChoice},
    security::{
        AccessControl, Authenticator, PasswordQueue, PasswordWorker, UserAuthenticator, Users,
    },
};

use super::{
    agents::{Agents, CredentialOverrides},
    checks::{
        Part,
        open_archive::{self, Logins},
    },
    environment::{Environment, Network},
    error::NodeError,
    settings::NodeSettings,
};

/// What the application has set, and the authenticators for the users files of the settings.
#[derive(Default)]
pub(crate) struct Security {
    /// The access control for the next archive and the next consensus module to be added.
    pub(super) archive: AccessControl,
    pub(super) cluster: AccessControl,
    pub(super) credentials: CredentialOverrides,
    /// The choice for the driver in this process, if there is one.
    pub(super) plain_traffic: PlainTrafficChoice,
    /// Whether the archive in this process authenticates its clients, once it has been added.
    has_archive_login: Option<bool>,
    /// The queue of the password verification worker. It is created when the first users file is
    /// loaded.
    passwords: Option<PasswordQueue>,
}

impl Security {
    /// Prepares for a component that is about to be added. Unless the settings choose a mode of encryption,
    /// the driver in this process then stays on the loopback interface.
    pub(super) fn admit(
        &mut self,
        part: Part,
        settings: &NodeSettings,
        environment: &Environment,
    ) -> Result<(), NodeError> {
        if settings.encryption.chosen_mode().is_none() {
            self.plain_traffic.choose(PlainTraffic::Loopback);
        }
        if environment.network == Network::Simulated {
            return Ok(());
        }
        let access = &settings.archive.access;
        if part == Part::Archive {
            self.has_archive_login =
                Some(self.archive.authenticator.is_some() || access.users.is_some());
        }
        // An archive in another process admits a component without credentials only if it admits anybody.
        let has_credentials =
            self.credentials.to_archives.is_some() || !access.credentials.as_bytes().is_empty();
        let logins = Logins {
            at_archive: self.has_archive_login.unwrap_or(has_credentials),
            by_application: match part {
                Part::Archive => false,
                Part::Member => self.cluster.authenticator.is_some(),
                Part::Backup => self.credentials.to_members.is_some(),
            },
        };
        open_archive::check(&settings.filled(), logins)
    }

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
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                environment.disk.read_at_most(file, SMALL_FILE_MAX)
            }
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
