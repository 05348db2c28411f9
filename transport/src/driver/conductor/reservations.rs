//! The space that log buffers have been promised, but that the file system still reports as free.

use std::path::{Path, PathBuf};

/// The log buffers that passed the storage check and may not be allocated completely yet.
#[derive(Debug, Default)]
pub(crate) struct Reservations {
    logs: Vec<Reservation>,
}

#[derive(Debug)]
pub(crate) struct Reservation {
    pub(super) id: i64,
    pub(super) path: PathBuf,
    pub(super) len: usize,
    /// Whether the log is allocated by the pre-faulting instead of during its creation.
    pub(super) is_deferred: bool,
}

impl Reservations {
    pub(super) fn add(&mut self, reservation: Reservation) {
        self.logs.push(reservation);
    }

    /// Ends the reservation of a log that was allocated during its creation.
    pub(super) fn on_created(&mut self, id: i64) {
        self.logs.retain(|log| log.id != id || log.is_deferred);
    }

    pub(super) fn on_failed(&mut self, id: i64) {
        self.logs.retain(|log| log.id != id);
    }

    pub(super) fn on_removed(&mut self, path: &Path) {
        self.logs.retain(|log| log.path != path);
    }

    /// Returns the reserved bytes, and forgets the logs that are complete. `left_of` returns the
    /// bytes that a log still lacks, or `None` if its pre-faulting has not begun.
    pub(super) fn bytes(&mut self, left_of: impl Fn(i64) -> Option<usize>) -> u64 {
        self.logs.retain(|log| left_of(log.id) != Some(0));
        let left = |log: &Reservation| left_of(log.id).unwrap_or(log.len) as u64;
        self.logs.iter().map(left).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_is_reserved_until_a_log_is_allocated_or_gone() {
        let mut reservations = Reservations::default();
        for id in 0..4 {
            reservations.add(Reservation {
                id,
                path: PathBuf::from(format!("{id}.logbuffer")),
                len: 100,
                is_deferred: id != 0,
            });
        }
        assert_eq!(reservations.bytes(|_| None), 400);
        reservations.on_created(0);
        reservations.on_created(1);
        assert_eq!(reservations.bytes(|_| None), 300);
        assert_eq!(reservations.bytes(|id| (id == 1).then_some(30)), 230);
        reservations.on_failed(2);
        reservations.on_removed(Path::new("3.logbuffer"));
        assert_eq!(reservations.bytes(|_| Some(30)), 30);
        assert_eq!(reservations.bytes(|_| Some(0)), 0);
        assert!(reservations.logs.is_empty());
    }
}
