//! The driver's side of `cnc.dat`: creating the file (spec 02 §1.4, §1.7, §2.3).

use std::{io, path::Path};

use taranis_runtime::{
    clock::Now,
    heartbeat::HeartbeatWriter,
    mem::{Pages, RegionSource, Word32, Word64},
};

use super::{
    Cnc,
    layout::{self, Lengths},
};

/// A CnC file that the driver has created. Clients cannot attach until [`NewCnc::ready`] is called.
///
/// Before that call, the driver initialises what clients read immediately: the counters, the error
/// log and the ring buffers.
#[derive(Debug)]
pub struct NewCnc {
    cnc: Cnc,
    version: Word32,
}

/// The fields of the CnC header other than the version and the lengths.
#[derive(Clone, Copy, Debug)]
pub struct DriverIdentity {
    /// How long a client may go without a heartbeat before the driver times it out, in nanoseconds.
    pub client_liveness_timeout_ns: i64,
    /// The driver's start time, in milliseconds since the epoch.
    pub start_epoch_ms: i64,
    /// The driver's process id.
    pub pid: i64,
}

impl NewCnc {
    /// Creates the file, replacing any old one, and writes every header field except the version.
    ///
    /// This allocates the whole file and may block, so call it only during setup or in a blocking
    /// operation.
    ///
    /// # Errors
    /// Any I/O error, or [`io::ErrorKind::InvalidInput`] if a length is invalid (see
    /// `Lengths::check`).
    pub fn create(
        names: &dyn RegionSource,
        path: &Path,
        lengths: Lengths,
        identity: DriverIdentity,
    ) -> io::Result<Self> {
        lengths.check().map_err(invalid)?;
        let region = names.create(path, lengths.file_len(), Pages::Populated)?;
        let mut cnc = Cnc::cut(&region, layout::CNC_VERSION, lengths, identity).map_err(invalid)?;
        for (offset, value) in [
            (layout::TO_DRIVER_LENGTH_OFFSET, lengths.to_driver),
            (layout::TO_CLIENTS_LENGTH_OFFSET, lengths.to_clients),
            (
                layout::COUNTERS_METADATA_LENGTH_OFFSET,
                lengths.counters_metadata(),
            ),
            (
                layout::COUNTERS_VALUES_LENGTH_OFFSET,
                lengths.counters_values,
            ),
            (layout::ERROR_LOG_LENGTH_OFFSET, lengths.error_log),
            (layout::PAGE_SIZE_OFFSET, lengths.page_size),
        ] {
            let value = i32::try_from(value).map_err(invalid)?;
            region.word32(offset).map_err(invalid)?.store_relaxed(value);
        }
        for (offset, value) in [
            (
                layout::CLIENT_LIVENESS_TIMEOUT_OFFSET,
                identity.client_liveness_timeout_ns,
            ),
            (layout::START_TIMESTAMP_OFFSET, identity.start_epoch_ms),
            (layout::PID_OFFSET, identity.pid),
        ] {
            region.word64(offset).map_err(invalid)?.store_relaxed(value);
        }
        let version = region.word32(layout::VERSION_OFFSET).map_err(invalid)?;
        cnc.extension = super::Extension::create(&region, lengths);
        Ok(Self { cnc, version })
    }

    /// Returns the mapped file and its sections.
    pub fn cnc(&self) -> &Cnc {
        &self.cnc
    }

    /// Allows clients to attach. It consumes correlation id 0, writes the first heartbeat, and
    /// stores the version last.
    pub fn ready(&self, epoch_ms: i64) {
        self.cnc.next_correlation_id();
        self.heartbeat(epoch_ms);
        // SYNC cnc-ready: pairs with the acquire in `attach::read`. A client that sees the version
        // also sees the rest of the header.
        self.version.store_release(layout::CNC_VERSION.to_wire());
    }

    /// Updates the driver's heartbeat. Call it once per timer interval.
    pub fn heartbeat(&self, epoch_ms: i64) {
        self.driver_heartbeat().beat(epoch_ms);
    }

    /// Returns a handle with which the code that starts the driver can update the heartbeat.
    pub(crate) fn driver_heartbeat(&self) -> DriverHeartbeat {
        DriverHeartbeat(self.cnc.heartbeat.clone())
    }

    /// Marks the driver as closed, so that clients close immediately and a new driver need not
    /// wait.
    pub fn close(&self) {
        self.heartbeat(layout::HEARTBEAT_CLOSED);
    }
}

/// A handle that updates a driver's heartbeat while the driver is not running duty cycles. Its
/// process may take longer to start than clients wait, or its thread may be stalled.
#[derive(Clone, Debug)]
pub struct DriverHeartbeat(Word64);

impl DriverHeartbeat {
    /// Sets the heartbeat to `epoch_ms`.
    pub fn beat(&self, epoch_ms: i64) {
        // SYNC driver-heartbeat: pairs with `Cnc::driver_heartbeat_ms`.
        self.0.store_release(epoch_ms);
    }
}

impl HeartbeatWriter for DriverHeartbeat {
    /// Updates the heartbeat with a compare-and-set, so that a driver that closes concurrently
    /// stays closed.
    fn beat(&mut self, now: Now) -> bool {
        let before = self.0.load_acquire();
        if before == layout::HEARTBEAT_CLOSED {
            return false;
        }
        self.0.compare_and_set(before, now.epoch_ms());
        true
    }
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_heartbeat_writer_does_not_revive_a_closed_driver() {
        let word = Word64::alone(1);
        let mut driver_heartbeat: Box<dyn HeartbeatWriter> =
            Box::new(DriverHeartbeat(word.clone()));
        let now = Now {
            mono_ns: 0,
            epoch_ns: 5_000_000,
        };
        assert!(driver_heartbeat.beat(now));
        assert_eq!(word.load_acquire(), 5);
        word.store_release(layout::HEARTBEAT_CLOSED);
        assert!(!driver_heartbeat.beat(now));
        assert_eq!(word.load_acquire(), layout::HEARTBEAT_CLOSED);
    }
}
