//! The command-and-control (CnC) file `cnc.dat`, through which clients find a driver and
//! communicate with it (spec 02 §1–§2).
//!
//! [`layout`] defines the format. The driver creates the file ([`create`]), and clients and tools
//! attach to it ([`attach`]). Both get a [`Cnc`], which exposes five sections as separate memory
//! regions: the to-driver ring buffer, the to-clients broadcast buffer, the counters' metadata, the
//! counters' values and the error log.

pub(crate) mod arrivals;
pub mod attach;
pub mod create;
mod extension;
pub mod layout;
pub(crate) mod notifications;
pub(crate) mod presence;
mod version;

use taranis_runtime::mem::{OutOfRegion, Region, Word64};

pub(crate) use attach::Attach;
pub use attach::{AttachError, CncProbe, probe_cnc};
pub use create::{DriverHeartbeat, NewCnc};
pub use layout::{Lengths, LengthsRefused};
pub use version::SemanticVersion;

use self::{create::DriverIdentity, extension::Extension, layout::Section};

/// The name of the CnC file in the Aeron directory.
pub const CNC_FILE: &str = "cnc.dat";

/// A mapped CnC file, split into its sections. The section lengths have been validated, but the
/// readers of each section must validate its contents.
///
/// Clones share the memory and may be used from any thread.
#[derive(Clone, Debug)]
pub struct Cnc {
    version: SemanticVersion,
    lengths: Lengths,
    identity: DriverIdentity,
    to_driver: Region,
    to_clients: Region,
    counters_metadata: Region,
    counters_values: Region,
    error_log: Region,
    correlation: Word64,
    heartbeat: Word64,
    extension: Option<Extension>,
}

impl Cnc {
    /// Splits `region` into the sections, the correlation counter and the heartbeat. `lengths` must
    /// have been checked against the region's length.
    fn cut(
        region: &Region,
        version: SemanticVersion,
        lengths: Lengths,
        identity: DriverIdentity,
    ) -> Result<Self, OutOfRegion> {
        let part = |section: Section| {
            let span = lengths.section(section);
            region.part(span.start, span.len())
        };
        let to_driver = part(Section::ToDriver)?;
        let trailer = lengths.to_driver - layout::RING_TRAILER_LENGTH;
        Ok(Self {
            version,
            lengths,
            identity,
            correlation: to_driver.word64(trailer + layout::RING_CORRELATION_OFFSET)?,
            heartbeat: to_driver.word64(trailer + layout::RING_HEARTBEAT_OFFSET)?,
            to_driver,
            to_clients: part(Section::ToClients)?,
            counters_metadata: part(Section::CountersMetadata)?,
            counters_values: part(Section::CountersValues)?,
            error_log: part(Section::ErrorLog)?,
            extension: Extension::find(region, lengths),
        })
    }

    pub(crate) fn extension(&self) -> Option<&Extension> {
        self.extension.as_ref()
    }

    /// Returns the version of the file's format.
    pub(crate) fn version(&self) -> SemanticVersion {
        self.version
    }

    /// Returns the section lengths and the page size.
    pub(crate) fn lengths(&self) -> Lengths {
        self.lengths
    }

    /// Returns how long a client may go without a heartbeat before the driver times it out, in
    /// nanoseconds. It is at least 1.
    pub(crate) fn client_liveness_timeout_ns(&self) -> i64 {
        self.identity.client_liveness_timeout_ns
    }

    /// Returns the start time that the driver recorded, in milliseconds since the epoch.
    pub fn start_epoch_ms(&self) -> i64 {
        self.identity.start_epoch_ms
    }

    /// Returns the process id that the driver recorded.
    pub fn pid(&self) -> i64 {
        self.identity.pid
    }

    /// Returns the command ring buffer, including its trailer.
    pub fn to_driver(&self) -> &Region {
        &self.to_driver
    }

    /// Returns the event broadcast buffer, including its trailer.
    pub fn to_clients(&self) -> &Region {
        &self.to_clients
    }

    /// Returns the section with the state, type, key and label of each counter.
    pub fn counters_metadata(&self) -> &Region {
        &self.counters_metadata
    }

    /// Returns the section with the counter values.
    pub fn counters_values(&self) -> &Region {
        &self.counters_values
    }

    /// Returns the word that holds a counter's value, or `None` if the id is out of range.
    pub fn counter_value(&self, counter_id: i32) -> Option<Word64> {
        let at = usize::try_from(counter_id).ok()? * layout::COUNTER_VALUE_LENGTH;
        self.counters_values.word64(at).ok()
    }

    /// Returns the word after a counter's value, which holds its registration id.
    pub(crate) fn counter_registration_id(&self, counter_id: i32) -> Option<Word64> {
        let at = usize::try_from(counter_id).ok()? * layout::COUNTER_VALUE_LENGTH;
        self.counters_values.word64(at + size_of::<i64>()).ok()
    }

    /// Returns the driver's distinct error log.
    pub fn error_log(&self) -> &Region {
        &self.error_log
    }

    /// Allocates the next id from the driver's shared counter, which numbers clients, commands and
    /// images.
    pub fn next_correlation_id(&self) -> i64 {
        self.correlation.fetch_add(1)
    }

    /// Returns the driver's last heartbeat in milliseconds since the epoch, 0 if there is none yet,
    /// or −1 if the driver has closed.
    pub fn driver_heartbeat_ms(&self) -> i64 {
        // SYNC driver-heartbeat: pairs with the release in `DriverHeartbeat::beat`.
        self.heartbeat.load_acquire()
    }
}
