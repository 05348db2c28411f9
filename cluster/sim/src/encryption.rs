//! The encryption of a run's drivers, and the checks that no nonce repeats and that nothing is sent
//! unencrypted.

use std::{cell::RefCell, io, path::Path, rc::Rc, sync::Arc};

use taranis_cluster::node::simulated::internals::sections;
use taranis_runtime::{config::Nanos, io::SecretSource, sim::Simulation};
use taranis_transport::driver::encryption::{EncryptionMode, NonceAudit, PrivateKey};

use super::{attacker::Attacker, bug::Bug, error::SimError, plan::Plan};
use taranis_cluster::node::{NodeSettings, environment::Environment, simulated::Machine};

const KEY: &str = "/key";
const TRUSTED: &str = "/trusted";
/// With these limits, keys change and links are renewed many times in a run.
const KEY_BITS: u32 = 10;
const RENEWAL: Nanos = Nanos(5_000_000_000);

/// The encryption of all drivers of a run.
pub(crate) struct Encrypted {
    audit: Rc<RefCell<NonceAudit>>,
    attacker: Attacker,
    bug: Option<Bug>,
}

impl Encrypted {
    /// Gives a key to each of the machines, of which the last is the client's, and starts the attacker.
    pub(super) fn set_up(
        simulation: &mut Simulation,
        machines: &mut [Machine],
        plan: &Plan,
    ) -> Self {
        let (attacker, bug) = (Attacker::listen(simulation, plan.seed), plan.bug);
        let (is_cloned, client) = (bug == Some(Bug::ClonedMachines), machines.len() - 1);
        let key_file = |at: usize| {
            let group = if at == client { "clients" } else { "members" };
            let number = if is_cloned && at != client { 0 } else { at };
            format!("taranis-private-key driver-{number} key{number:x<39}A {group}")
        };
        let trust_line = |at| {
            let key = PrivateKey::parse(key_file(at).as_bytes());
            key.expect("the generated keys are valid").trust_line() + "\n"
        };
        let trusted: String = (0..machines.len()).map(trust_line).collect();
        let audit = Rc::new(RefCell::new(NonceAudit::default()));
        for (at, machine) in machines.iter_mut().enumerate() {
            for (path, text) in [(KEY, &key_file(at)), (TRUSTED, &trusted)] {
                let written = simulation.write_file(machine.host, Path::new(path), text.as_bytes());
                written.expect("a new machine's disk works");
            }
            let audit = Rc::clone(&audit);
            machine.adjust = Box::new(move |environment| adjust(environment, &audit, is_cloned));
        }
        Self {
            audit,
            attacker,
            bug,
        }
    }

    /// Makes a process require encryption.
    pub(super) fn require(&self, settings: &mut NodeSettings) {
        let section = sections(settings).encryption;
        section.mode = Some(EncryptionMode::Require);
        (section.key, section.trusted) = (Some(KEY.into()), Some(TRUSTED.into()));
        if self.bug == Some(Bug::PlainLog) {
            settings.cluster.context.log_channel += "|ats=false";
        }
    }

    /// Lets the attacker act, and checks the invariants.
    pub(super) fn poll(&mut self, simulation: &mut Simulation) -> Result<(), SimError> {
        let plain = self.attacker.poll(simulation);
        let broken = match (plain, self.audit.borrow_mut().count()) {
            (Some((from, to)), _) => format!("{from} has sent an unencrypted datagram to {to}"),
            (None, (_, 0)) => return Ok(()),
            (None, (nonces, _)) => format!("a nonce was used twice, after {nonces} datagrams"),
        };
        Err(SimError::Broken(vec![broken]))
    }
}

fn adjust(environment: &mut Environment, audit: &Rc<RefCell<NonceAudit>>, is_cloned: bool) {
    let audit = Rc::clone(audit);
    environment.adjust_encryption = Box::new(move |encryption| {
        let audited = encryption.audited(&audit.borrow());
        audited.with_lower_limits(KEY_BITS, RENEWAL)
    });
    if is_cloned {
        environment.secrets = Arc::new(ClonedEntropy(Arc::clone(&environment.secrets)));
    }
}

/// A source that gives every process the same random bytes.
struct ClonedEntropy(Arc<dyn SecretSource>);

impl SecretSource for ClonedEntropy {
    fn fill_random(&self, into: &mut [u8]) -> io::Result<()> {
        into.fill(1);
        Ok(())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.read(path)
    }

    fn read_private(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.read_private(path)
    }
}
