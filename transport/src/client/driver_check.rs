//! Functions that check whether a driver is running, or ask it to terminate, without connecting a
//! client (spec 05 §6.4, 02 §1.5, §1.8).

use std::path::Path;

use taranis_runtime::{
    clock::Now,
    mem::{RegionMapper, ring::mpsc},
};

use super::error::ClientError;
use crate::{
    cnc::{AttachError, CNC_FILE, CncProbe, attach, probe_cnc},
    command::{Command, CommandBody, commands::NULL_ID},
};

/// The state of a driver, as found by one check of its Aeron directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriverState {
    /// The CnC file is missing, or too short for its header.
    Absent,
    /// The CnC file is incomplete, because a driver is starting or died while starting. Retry for a
    /// while.
    Starting,
    /// The driver has updated its heartbeat within the driver timeout.
    Active,
    /// The driver has shut down, or its heartbeat is older than the driver timeout.
    Inactive,
}

/// Checks whether a driver is using `aeron_dir`.
///
/// # Errors
/// [`AttachError`] if the CnC file has an incompatible version, or cannot be opened, as by a user
/// without the permission.
pub fn driver_state(
    names: &RegionMapper,
    aeron_dir: &Path,
    driver_timeout_ns: i64,
    now: Now,
) -> Result<DriverState, AttachError> {
    Ok(match probe_cnc(names, &aeron_dir.join(CNC_FILE))? {
        CncProbe::Missing => DriverState::Absent,
        CncProbe::Unversioned | CncProbe::Short => DriverState::Starting,
        CncProbe::Found(cnc) => {
            let heartbeat_ms = cnc.driver_heartbeat_ms();
            if attach::is_stale(heartbeat_ms, now.epoch_ms(), driver_timeout_ns) {
                DriverState::Inactive
            } else {
                DriverState::Active
            }
        }
    })
}

/// Asks the driver in `aeron_dir` to terminate. The driver's termination validator decides whether
/// to accept `token`, and there is no response. Returns `false` if the command was not sent,
/// because there is no driver or its ring buffer is full.
///
/// # Errors
/// [`ClientError::Attach`] if the CnC file cannot be read or has an incompatible version, and
/// [`ClientError::CommandTooLong`] if the token is too long.
pub fn request_driver_termination(
    names: &RegionMapper,
    aeron_dir: &Path,
    token: &[u8],
) -> Result<bool, ClientError> {
    let CncProbe::Found(cnc) = probe_cnc(names, &aeron_dir.join(CNC_FILE))? else {
        return Ok(false);
    };
    let ring = mpsc::Producer::open(cnc.to_driver().clone())
        .map_err(|error| ClientError::malformed("ring", error))?;
    let command = Command {
        client_id: cnc.next_correlation_id(),
        correlation_id: NULL_ID,
        body: CommandBody::TerminateDriver { token },
    };
    let mut message = Vec::new();
    command.encode(&mut message);
    let (len, max) = (message.len(), ring.ring().max_message_len());
    if len > max {
        return Err(ClientError::CommandTooLong { len, max });
    }
    Ok(ring.write(command.body.code().to_wire(), &message).is_ok())
}
