//! The client's side of `cnc.dat`: attaching to the file of a driver (spec 02 §1.5, §2.4; 05 §1.4).
//!
//! Attaching never sleeps. The caller polls `Attach` once per duty cycle, and it tries again when
//! the next attempt is due. Each attempt reopens the file by name, because a stale file may have
//! been replaced in the meantime.

use std::{
    error::Error,
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    io::permissions::refuse_strangers,
    mem::{OutOfRegion, Region, RegionMapper},
    user::is_own_default_aeron_dir,
};

use super::{
    Cnc,
    create::DriverIdentity,
    layout::{self, Lengths, LengthsRefused},
    version::SemanticVersion,
};

const NS_PER_MS: i64 = 1_000_000;
/// The retry interval while the file does not exist.
const FILE_RETRY_NS: i64 = 16 * NS_PER_MS;
/// The retry interval while a driver is still initialising the file.
const READY_RETRY_NS: i64 = NS_PER_MS;
/// The retry interval while the file belongs to a dead driver, or may not be opened.
const STALE_RETRY_NS: i64 = 100 * NS_PER_MS;

/// An error from attaching to a driver's CnC file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AttachError {
    /// The driver timeout expired before a driver was ready.
    #[error("{}: {}", waited_for.text(), path.display())]
    DriverTimeout {
        /// The path of the CnC file.
        path: PathBuf,
        /// What was still missing.
        waited_for: WaitedFor,
    },
    /// The file's format has a different major version.
    #[error("CnC version not compatible: app={app} file={file}: {}", path.display())]
    Incompatible {
        /// The path of the CnC file.
        path: PathBuf,
        /// The version that this library supports.
        app: SemanticVersion,
        /// The version of the file.
        file: SemanticVersion,
    },
    /// The file's format has an older minor version than this library needs.
    #[error("driverVersion={file} insufficient for clientVersion={app}: {}", path.display())]
    Insufficient {
        /// The path of the CnC file.
        path: PathBuf,
        /// The oldest version that this library supports.
        app: SemanticVersion,
        /// The version of the file.
        file: SemanticVersion,
    },
    /// The file's header contains an invalid value.
    #[error("malformed CnC file {}: {refused}", path.display())]
    Malformed {
        /// The path of the CnC file.
        path: PathBuf,
        /// The invalid value and the rule that it breaks.
        refused: Box<dyn Error + Send + Sync>,
    },
    /// The file cannot be opened or mapped, for example because this user lacks the permission.
    #[error("cannot open CnC file: {}: {source}", path.display())]
    Io {
        /// The path of the CnC file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
}

impl AttachError {
    /// Returns whether this user lacks the permission to open the file.
    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied)
    }
}

/// The condition that a client waits for while it attaches to a driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitedFor {
    /// The file must exist and be at least as long as its header.
    File,
    /// The version field must be set, which is the driver's last step of initialisation.
    Version,
    /// The file must be long enough for the sections that its header declares.
    Sections,
    /// The driver's heartbeat must be no older than the driver timeout.
    Heartbeat,
}

impl WaitedFor {
    fn text(self) -> &'static str {
        match self {
            Self::File => "CnC file not created",
            Self::Version => "CnC file is created but not initialised",
            Self::Sections => "CnC file is created but not populated",
            Self::Heartbeat => "no driver heartbeat detected",
        }
    }
}

/// An attempt to attach to a driver, which the caller polls until it succeeds or times out.
#[derive(Debug)]
pub(crate) struct Attach {
    path: PathBuf,
    driver_timeout_ns: i64,
    deadline_ns: i64,
    next_poll_ns: i64,
}

impl Attach {
    /// Starts an attempt at `mono_ns`. `driver_timeout_ns` limits both the duration of the attempt
    /// and the age of the driver's heartbeat.
    pub(crate) fn new(path: PathBuf, driver_timeout_ns: i64, mono_ns: i64) -> Self {
        Self {
            path,
            driver_timeout_ns,
            deadline_ns: mono_ns.saturating_add(driver_timeout_ns),
            next_poll_ns: mono_ns,
        }
    }

    /// Checks the file if the next check is due. Returns `None` until a driver is ready.
    ///
    /// # Errors
    /// An [`AttachError`] ends this attempt, but the caller may start a new one.
    pub(crate) fn poll(
        &mut self,
        names: &RegionMapper,
        mono_ns: i64,
        epoch_ms: i64,
    ) -> Result<Option<Cnc>, AttachError> {
        if mono_ns < self.next_poll_ns {
            return Ok(None);
        }
        let probe = match probe_cnc(names, &self.path) {
            // A new driver may replace the file, or a script may be about to grant access to it.
            Err(error) if error.is_denied() && mono_ns < self.deadline_ns => {
                return Ok(self.retry(mono_ns, STALE_RETRY_NS));
            }
            probe => probe?,
        };
        let (waited_for, retry_ns) = match probe {
            CncProbe::Missing => (WaitedFor::File, FILE_RETRY_NS),
            CncProbe::Unversioned => (WaitedFor::Version, READY_RETRY_NS),
            CncProbe::Short => (WaitedFor::Sections, READY_RETRY_NS),
            CncProbe::Found(cnc) => match cnc.driver_heartbeat_ms() {
                0 => (WaitedFor::Heartbeat, READY_RETRY_NS),
                beat if is_stale(beat, epoch_ms, self.driver_timeout_ns) => {
                    (WaitedFor::Heartbeat, STALE_RETRY_NS)
                }
                _ => return Ok(Some(*cnc)),
            },
        };
        if mono_ns >= self.deadline_ns {
            return Err(AttachError::DriverTimeout {
                path: self.path.clone(),
                waited_for,
            });
        }
        Ok(self.retry(mono_ns, retry_ns))
    }

    fn retry(&mut self, mono_ns: i64, retry_ns: i64) -> Option<Cnc> {
        self.next_poll_ns = mono_ns.saturating_add(retry_ns).min(self.deadline_ns);
        None
    }

    /// Returns the time of the next check, in monotonic nanoseconds.
    pub(crate) fn next_poll_ns(&self) -> i64 {
        self.next_poll_ns
    }
}

/// Returns whether a heartbeat, in epoch milliseconds, is older than the timeout. The −1 of a
/// closed driver counts as stale. This is the only liveness check that compares wall clocks. An
/// attached client measures the time since the heartbeat last changed.
pub(crate) fn is_stale(heartbeat_ms: i64, epoch_ms: i64, driver_timeout_ns: i64) -> bool {
    heartbeat_ms < epoch_ms.saturating_sub(driver_timeout_ns / NS_PER_MS)
}

/// The result of checking the CnC file once.
#[derive(Debug)]
pub enum CncProbe {
    /// The file does not exist, or is shorter than its header.
    Missing,
    /// The file's version is not set yet.
    Unversioned,
    /// The file is shorter than its header declares.
    Short,
    /// The file is complete. Its driver is not necessarily alive.
    Found(Box<Cnc>),
}

/// Opens and checks the CnC file once, without waiting.
///
/// # Errors
/// Any [`AttachError`] except the timeout.
pub fn probe_cnc(names: &RegionMapper, path: &Path) -> Result<CncProbe, AttachError> {
    let region = match names.open(path) {
        Ok(region) => region,
        Err(error) => {
            return match error.kind() {
                // `InvalidData` means that the file is empty.
                io::ErrorKind::NotFound | io::ErrorKind::InvalidData => Ok(CncProbe::Missing),
                _ => Err(AttachError::Io {
                    path: path.to_owned(),
                    source: error,
                }),
            };
        }
    };
    if region.len() < layout::HEADER_LENGTH {
        return Ok(CncProbe::Missing);
    }
    // A directory that the user has named may be a service's, but the default one must be the user's own.
    if let Some(directory) = path.parent().filter(|it| is_own_default_aeron_dir(it)) {
        refuse_strangers(directory, &[]).map_err(|source| AttachError::Io {
            path: path.to_owned(),
            source,
        })?;
    }
    read(&region, path)
}

fn read(region: &Region, path: &Path) -> Result<CncProbe, AttachError> {
    let Ok(header) = Header::read(region) else {
        return Ok(CncProbe::Missing);
    };
    let file = SemanticVersion::from_wire(header.version);
    let app = layout::CNC_VERSION;
    if header.version == 0 {
        return Ok(CncProbe::Unversioned);
    }
    if file.major() != app.major() {
        return Err(AttachError::Incompatible {
            path: path.to_owned(),
            app,
            file,
        });
    }
    if file.minor() < app.minor() {
        return Err(AttachError::Insufficient {
            path: path.to_owned(),
            app,
            file,
        });
    }
    // Treat the file as incomplete if a section length is negative, or if the file is shorter than
    // its sections.
    let Some(sum) = header.sections_sum() else {
        return Ok(CncProbe::Short);
    };
    if region.len() - layout::HEADER_LENGTH < sum {
        return Ok(CncProbe::Short);
    }
    let malformed = |refused: LengthsRefused| AttachError::Malformed {
        path: path.to_owned(),
        refused: refused.into(),
    };
    let lengths = header.lengths().map_err(malformed)?;
    let cnc = Cnc::cut(region, file, lengths, header.identity).map_err(|_| {
        let rule = "as long as its sections";
        malformed(layout::refused("CnC file length", region.len(), rule))
    })?;
    Ok(CncProbe::Found(Box::new(cnc)))
}

/// A copy of the header's fields, so that each is read only once.
struct Header {
    version: i32,
    to_driver: i32,
    to_clients: i32,
    counters_metadata: i32,
    counters_values: i32,
    error_log: i32,
    page_size: i32,
    identity: DriverIdentity,
}

impl Header {
    fn read(region: &Region) -> Result<Self, OutOfRegion> {
        // SYNC cnc-ready: pairs with the release in `NewCnc::ready`. All other fields are read
        // after it.
        let version = region.word32(layout::VERSION_OFFSET)?.load_acquire();
        let int = |offset| region.word32(offset).map(|word| word.load_relaxed());
        let long = |offset| region.word64(offset).map(|word| word.load_relaxed());
        Ok(Self {
            version,
            to_driver: int(layout::TO_DRIVER_LENGTH_OFFSET)?,
            to_clients: int(layout::TO_CLIENTS_LENGTH_OFFSET)?,
            counters_metadata: int(layout::COUNTERS_METADATA_LENGTH_OFFSET)?,
            counters_values: int(layout::COUNTERS_VALUES_LENGTH_OFFSET)?,
            error_log: int(layout::ERROR_LOG_LENGTH_OFFSET)?,
            page_size: int(layout::PAGE_SIZE_OFFSET)?,
            identity: DriverIdentity {
                client_liveness_timeout_ns: long(layout::CLIENT_LIVENESS_TIMEOUT_OFFSET)?,
                start_epoch_ms: long(layout::START_TIMESTAMP_OFFSET)?,
                pid: long(layout::PID_OFFSET)?,
            },
        })
    }

    /// Returns the total length of the sections, or `None` if a length is negative.
    fn sections_sum(&self) -> Option<usize> {
        let lengths = [
            self.to_driver,
            self.to_clients,
            self.counters_metadata,
            self.counters_values,
            self.error_log,
        ];
        lengths.into_iter().try_fold(0_usize, |sum, length| {
            sum.checked_add(usize::try_from(length).ok()?)
        })
    }

    fn lengths(&self) -> Result<Lengths, LengthsRefused> {
        let length = |field, value: i32| {
            usize::try_from(value).map_err(|_| LengthsRefused {
                field,
                value: value.into(),
                rule: "0 or more",
            })
        };
        let page_size = match self.page_size {
            0 => layout::PAGE_SIZE_DEFAULT,
            size => length("file page size", size)?,
        };
        let lengths = Lengths {
            to_driver: length("to-driver buffer length", self.to_driver)?,
            to_clients: length("to-clients buffer length", self.to_clients)?,
            counters_values: length("counters values buffer length", self.counters_values)?,
            error_log: length("error log buffer length", self.error_log)?,
            page_size,
        };
        lengths.check_shape()?;
        if length("counters metadata buffer length", self.counters_metadata)?
            != lengths.counters_metadata()
        {
            return Err(LengthsRefused {
                field: "counters metadata buffer length",
                value: self.counters_metadata.into(),
                rule: "four times the counters values buffer length",
            });
        }
        if self.identity.client_liveness_timeout_ns < 1 {
            return Err(LengthsRefused {
                field: "client liveness timeout in ns",
                value: self.identity.client_liveness_timeout_ns,
                rule: "1 or more",
            });
        }
        Ok(lengths)
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, sync::Arc};

    use taranis_runtime::{
        mem::{FileRegions, Pages, RegionSource},
        testing::{FreshDir, refuse::refusing},
    };

    use super::*;
    use crate::cnc::{CNC_FILE, NewCnc};

    const MS: i64 = NS_PER_MS;
    const TIMEOUT_NS: i64 = 10_000 * MS;
    const EPOCH_MS: i64 = 1_700_000_000_000;

    struct Directory(FreshDir);

    impl Directory {
        fn fresh(test: &str) -> Self {
            Self(FreshDir::on_disk(test))
        }

        fn cnc(&self) -> PathBuf {
            self.0.join(CNC_FILE)
        }

        fn create(&self) -> NewCnc {
            let identity = DriverIdentity {
                client_liveness_timeout_ns: 5,
                start_epoch_ms: 6,
                pid: 7,
            };
            NewCnc::create(&FileRegions, &self.cnc(), Lengths::default(), identity).unwrap()
        }
    }

    fn names() -> RegionMapper {
        RegionMapper::new(Arc::new(FileRegions))
    }

    fn header_only(fields: &[(usize, i32)]) -> Region {
        let region = Region::heap(1 << 20);
        for (offset, value) in fields {
            region.word32(*offset).unwrap().store_relaxed(*value);
        }
        region
    }

    #[test]
    fn waits_step_by_step_and_attaches_once_the_driver_is_ready() {
        let directory = Directory::fresh("steps");
        let mut attach = Attach::new(directory.cnc(), TIMEOUT_NS, 0);
        assert!(attach.poll(&names(), 0, EPOCH_MS).unwrap().is_none());
        assert_eq!(attach.next_poll_ns(), 16 * MS);

        let new = directory.create();
        assert!(
            attach.poll(&names(), 15 * MS, EPOCH_MS).unwrap().is_none(),
            "it is not time"
        );
        assert!(attach.poll(&names(), 16 * MS, EPOCH_MS).unwrap().is_none());
        assert_eq!(attach.next_poll_ns(), 17 * MS);

        new.ready(EPOCH_MS);
        let cnc = attach
            .poll(&names(), 17 * MS, EPOCH_MS)
            .unwrap()
            .expect("the driver is ready");
        assert_eq!(cnc.client_liveness_timeout_ns(), 5);
        assert_eq!((cnc.start_epoch_ms(), cnc.pid()), (6, 7));
        assert_eq!(cnc.next_correlation_id(), 1, "id 0 is never used (02 §1.4)");
        assert_eq!(cnc.counters_metadata().len(), 32 << 20);
        cnc.error_log().word32(0).unwrap().store_release(9);
        assert_eq!(new.cnc().error_log().word32(0).unwrap().load_acquire(), 9);
    }

    #[test]
    fn outlasts_the_stale_file_of_a_dead_driver_and_takes_the_new_one() {
        let directory = Directory::fresh("stale");
        let dead = directory.create();
        dead.ready(EPOCH_MS - 10_001);
        let mut attach = Attach::new(directory.cnc(), TIMEOUT_NS, 0);
        assert!(attach.poll(&names(), 0, EPOCH_MS).unwrap().is_none());
        assert_eq!(attach.next_poll_ns(), 100 * MS);
        dead.close();
        assert!(attach.poll(&names(), 100 * MS, EPOCH_MS).unwrap().is_none());

        let alive = directory.create();
        alive.ready(EPOCH_MS);
        let cnc = attach
            .poll(&names(), 200 * MS, EPOCH_MS)
            .unwrap()
            .expect("the new driver is ready");
        alive.heartbeat(EPOCH_MS + 5);
        assert_eq!(cnc.driver_heartbeat_ms(), EPOCH_MS + 5);
    }

    #[test]
    fn gives_up_at_the_deadline_and_says_how_far_it_got() {
        let directory = Directory::fresh("deadline");
        let give_up = || {
            let mut attach = Attach::new(directory.cnc(), TIMEOUT_NS, 0);
            assert!(attach.poll(&names(), 0, EPOCH_MS).unwrap().is_none());
            attach
                .poll(&names(), TIMEOUT_NS, EPOCH_MS)
                .unwrap_err()
                .to_string()
        };
        assert!(give_up().starts_with("CnC file not created: /"));
        fs::write(directory.cnc(), b"short").unwrap();
        assert!(give_up().starts_with("CnC file not created: "));
        let new = directory.create();
        assert!(give_up().starts_with("CnC file is created but not initialised: "));
        new.ready(0);
        assert!(give_up().starts_with("no driver heartbeat detected: "));
        new.close();
        assert!(give_up().starts_with("no driver heartbeat detected: "));
    }

    #[test]
    fn a_denial_is_retried_until_the_deadline_and_then_reported_as_such() {
        const EACCES: i32 = 13;
        const OPENAT: i64 = if cfg!(target_arch = "x86_64") {
            257
        } else {
            56
        };
        let directory = Directory::fresh("denied");
        directory.create().ready(EPOCH_MS);
        let [mut granted, mut denied] = [0; 2].map(|_| Attach::new(directory.cnc(), TIMEOUT_NS, 0));
        let error = refusing(OPENAT, EACCES, || {
            assert!(granted.poll(&names(), 0, EPOCH_MS).unwrap().is_none());
            denied.poll(&names(), TIMEOUT_NS, EPOCH_MS).unwrap_err()
        });
        assert!(error.to_string().contains("Permission denied"), "{error}");
        let attached = granted.poll(&names(), granted.next_poll_ns(), EPOCH_MS);
        assert!(attached.unwrap().is_some());
    }

    #[test]
    fn refuses_other_versions() {
        let path = Path::new("cnc.dat");
        let refused = |version| {
            read(&header_only(&[(0, version)]), path)
                .unwrap_err()
                .to_string()
        };
        assert!(
            refused(0x01_00_00).starts_with("CnC version not compatible: app=0.2.0 file=1.0.0")
        );
        assert!(refused(0x00_01_00).starts_with("driverVersion=0.1.0 insufficient"));
        assert!(refused(-1).starts_with("CnC version not compatible"));
    }

    #[test]
    fn no_header_of_another_process_panics() {
        let path = Path::new("cnc.dat");
        let good: &[(usize, i32)] = &[
            (0, 512),
            (4, 1024 + 768),
            (8, 1024 + 128),
            (12, 4096),
            (16, 1024),
            (20, 64),
            (24, 1),
        ];
        assert!(matches!(
            read(&header_only(good), path),
            Ok(CncProbe::Found(_))
        ));
        for at in 0..52 {
            for bit in 0..8 {
                let region = header_only(good);
                let mut byte = [0];
                region.read(at, &mut byte).unwrap();
                region.write(at, &[byte[0] ^ (1 << bit)]).unwrap();
                if let Ok(CncProbe::Found(cnc)) = read(&region, path) {
                    cnc.next_correlation_id();
                    assert!(cnc.lengths().sections_end() <= region.len());
                }
            }
        }
        for bad in [(4, i32::MAX), (4, -8), (20, i32::MIN)] {
            let region = header_only(good);
            region.word32(bad.0).unwrap().store_relaxed(bad.1);
            assert!(matches!(read(&region, path), Ok(CncProbe::Short)));
        }
        for bad in [
            (4, 1000 + 768),
            (4, 0),
            (8, 4),
            (12, 4092),
            (16, 0),
            (20, 0),
            (24, 0),
            (48, 3),
        ] {
            let region = header_only(good);
            region.word32(bad.0).unwrap().store_relaxed(bad.1);
            assert!(
                matches!(read(&region, path), Err(AttachError::Malformed { .. })),
                "{bad:?}"
            );
        }
    }

    #[test]
    fn a_directory_in_place_of_the_cnc_file_is_a_permanent_error() {
        let directory = Directory::fresh("nofile");
        fs::create_dir(directory.cnc()).unwrap();
        let error = probe_cnc(&names(), &directory.cnc()).unwrap_err();
        assert!(error.to_string().starts_with("cannot open CnC file: "));
        fs::remove_dir(directory.cnc()).unwrap();
        FileRegions
            .create(&directory.cnc(), 64, Pages::Sparse)
            .unwrap();
        assert!(matches!(
            probe_cnc(&names(), &directory.cnc()),
            Ok(CncProbe::Missing)
        ));
    }
}
