//! Simulated drivers with keys, and a record of everything that they put on the network.

use std::{
    cell::{Cell, RefCell},
    fs, io,
    net::SocketAddr,
    path::Path,
    rc::Rc,
    sync::Arc,
};

use taranis_runtime::{
    config::Nanos,
    io::{OsSecrets, SecretSource},
    mem::error_log::ErrorLogReader,
    sim::{Fate, OnWire, Place, Settings},
    testing::FreshDir,
};
use taranis_transport::{
    client::{ExclusivePublication, Subscription},
    driver::{
        DriverSettings,
        encryption::{Encryption, EncryptionMode, EncryptionSettings, NonceAudit, PrivateKey},
    },
};

use crate::{
    responses::naming,
    world::{MS, SECOND, World},
};

pub(super) const KEY: &str = "/key";
pub(super) const TRUSTED: &str = "/trusted";
pub(super) const STREAM: i32 = 1;
/// A channel on which the first driver sends to the second.
pub(super) const UNICAST: &str = "aeron:udp?endpoint=10.0.0.2:20000";
/// The text that fills every message.
const MARKER: &str = "attack at dawn ";

/// Returns a key file. Drivers 0 and 1 are members, and the others clients. Each `version` gives
/// the driver another key.
pub(super) fn key_file(driver: usize, version: usize) -> String {
    let kind = if driver < 2 { "member" } else { "client" };
    format!("taranis-private-key {kind}-{driver} key{driver}{version:x<38}A {kind}s\n")
}

/// Returns a trust file for drivers and the versions of their keys.
pub(super) fn trust_file(keys: impl IntoIterator<Item = (usize, usize)>) -> String {
    let line = |(driver, version)| {
        let key = PrivateKey::parse(key_file(driver, version).as_bytes());
        key.unwrap().trust_line() + "\n"
    };
    keys.into_iter().map(line).collect()
}

fn write_keys(place: &mut Place, files: [String; 2]) {
    for (path, text) in [KEY, TRUSTED].into_iter().zip(files) {
        let created = place.disk().create(Path::new(path), text.as_bytes(), 0);
        created.unwrap();
    }
}

/// Returns the drivers for a test that knows nothing of encryption. They require it, and the test
/// fails if one of them sends a datagram of another kind.
pub(crate) fn world_that_requires_it(
    settings: Settings,
    drivers: u8,
    change: impl Fn(&mut DriverSettings),
) -> World {
    let trusted = trust_file((0..drivers.into()).map(|driver| (driver, 0)));
    let mut world = World::encrypted(settings, drivers, change, &|place, driver| {
        write_keys(place, [key_file(driver, 0), trusted.clone()]);
        Encryption::load(EncryptionSettings::new(KEY, TRUSTED), place.secrets()).unwrap()
    });
    world.simulation.set_wire(Some(Box::new(|it| {
        assert!((0x81..=0x8A).contains(&it.bytes[4]), "{it:?}");
        Fate::Pass
    })));
    world
}

/// Returns the encryption of a real driver, with its files in `files`. Drivers 0 and 1 are trusted.
pub(super) fn with_real_files(
    files: &FreshDir,
    driver: usize,
    mode: EncryptionMode,
) -> Option<Encryption> {
    let [key, trusted] = ["key", "trusted"].map(|it| files.join(format!("{it}-{driver}")));
    let secrets = OsSecrets::new();
    (secrets.create_private(&key, key_file(driver, 0).as_bytes())).unwrap();
    fs::write(&trusted, trust_file([(0, 0), (1, 0)])).unwrap();
    let mut settings = EncryptionSettings::new(key, trusted);
    settings.mode = mode;
    Encryption::load(settings, Arc::new(secrets)).unwrap()
}

/// A datagram that a driver has sent.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) bytes: Vec<u8>,
}

impl Sent {
    pub(super) fn kind(&self) -> u8 {
        self.bytes[4]
    }

    pub(super) fn shows_payload(&self) -> bool {
        let mut parts = self.bytes.windows(MARKER.len());
        parts.any(|part| part == MARKER.as_bytes())
    }
}

/// How the drivers are started.
pub(super) struct Plan {
    pub(super) simulation: Settings,
    /// The encryption settings of each driver.
    pub(super) drivers: Vec<EncryptionSettings>,
    /// Changes the settings of the driver with the given index.
    pub(super) change: fn(usize, &mut DriverSettings),
    /// The number of drivers, from the first, that are in the trust file.
    pub(super) trusted: usize,
    /// Returns a driver's key file and trust file, in place of the usual ones.
    pub(super) files: Option<fn(usize) -> [String; 2]>,
    /// The lower limits of keys and links, if any.
    pub(super) limits: Option<(u32, Nanos)>,
    /// Plants a bug: each start of a driver gets the same entropy.
    pub(super) repeats_entropy: bool,
}

impl Plan {
    /// Returns a plan in which all drivers require encryption and trust each other.
    pub(super) fn of(drivers: usize) -> Self {
        Self {
            simulation: Settings::seeded(26),
            drivers: vec![EncryptionSettings::new(KEY, TRUSTED); drivers],
            change: |_, _| {},
            trusted: drivers,
            files: None,
            limits: None,
            repeats_entropy: false,
        }
    }

    pub(super) fn start(self) -> Drivers {
        let audit = NonceAudit::default();
        let trusted = trust_file((0..self.trusted).map(|driver| (driver, 0)));
        let encrypt = |place: &mut Place, driver: usize| {
            let usual = || [key_file(driver, 0), trusted.clone()];
            write_keys(place, self.files.map_or_else(usual, |files| files(driver)));
            self.load(place, driver, &audit)
        };
        let (count, started) = (self.drivers.len() as u8, Cell::new(0));
        let change =
            |it: &mut DriverSettings| (self.change)(started.replace(started.get() + 1), it);
        let mut world = World::encrypted(self.simulation.clone(), count, change, &encrypt);
        let wire = Rc::new(RefCell::new(Vec::new()));
        let record = Rc::clone(&wire);
        world
            .simulation
            .set_wire(Some(Box::new(move |it: &mut OnWire<'_>| {
                let (from, to, bytes) = (it.from, it.to, it.bytes.to_vec());
                record.borrow_mut().push(Sent { from, to, bytes });
                Fate::Pass
            })));
        Drivers {
            world,
            plan: self,
            audit,
            wire,
        }
    }

    fn load(&self, place: &Place, driver: usize, audit: &NonceAudit) -> Option<Encryption> {
        let mut source = place.secrets();
        if self.repeats_entropy {
            source = Arc::new(FixedEntropy(source, Some(driver as u8)));
        }
        let encryption = Encryption::load(self.drivers[driver].clone(), source).unwrap()?;
        let encryption = encryption.audited(audit);
        Some(match self.limits {
            Some((key_bits, renewal)) => encryption.with_lower_limits(key_bits, renewal),
            None => encryption,
        })
    }
}

/// A source whose random bytes all have one value, or that has none.
pub(super) struct FixedEntropy(pub(super) Arc<dyn SecretSource>, pub(super) Option<u8>);

impl SecretSource for FixedEntropy {
    fn fill_random(&self, into: &mut [u8]) -> io::Result<()> {
        into.fill(self.1.ok_or(io::ErrorKind::Unsupported)?);
        Ok(())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.read(path)
    }

    fn read_private(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.read_private(path)
    }
}

/// The running drivers.
pub(super) struct Drivers {
    pub(super) world: World,
    pub(super) plan: Plan,
    pub(super) audit: NonceAudit,
    wire: Rc<RefCell<Vec<Sent>>>,
}

/// A publication, and the subscriptions that read it.
pub(super) struct Line {
    pub(super) publication: ExclusivePublication,
    pub(super) subscriptions: Vec<Subscription>,
}

impl Drivers {
    /// Returns the datagrams that were sent since the last call.
    pub(super) fn take_wire(&self) -> Vec<Sent> {
        self.wire.take()
    }

    /// Kills a driver, and starts it again by the current plan.
    pub(super) fn restart(&mut self, driver: usize) {
        let encrypt = |place: &mut Place, driver| self.plan.load(place, driver, &self.audit);
        self.world
            .restart(driver, |it| (self.plan.change)(driver, it), &encrypt);
    }

    pub(super) fn write(&mut self, driver: usize, path: &str, text: &str) {
        let host = self.world.drivers[driver].host;
        let written = self
            .world
            .simulation
            .write_file(host, Path::new(path), text.as_bytes());
        written.unwrap();
    }

    /// Returns the labels and values of a driver's counters of one type.
    pub(super) fn counters(&self, driver: usize, type_id: i32) -> Vec<(String, i64)> {
        let all = self.world.drivers[driver].aeron.counters().iter();
        let found = all.filter(|it| it.type_id() == type_id);
        found.map(|it| (it.label(), it.value())).collect()
    }

    pub(super) fn count(&self, driver: usize, type_id: i32) -> i64 {
        self.counters(driver, type_id)[0].1
    }

    /// Asserts that a driver's error log has one entry with all of `words`, and that the entry was
    /// recorded once.
    #[track_caller]
    pub(super) fn assert_logged_once(&self, driver: usize, words: &[&str]) {
        let log = self.log(driver);
        let found = log
            .iter()
            .filter(|(text, _)| words.iter().all(|it| text.contains(it)));
        assert_eq!(
            found.map(|(_, count)| *count).collect::<Vec<_>>(),
            [1],
            "{log:#?}"
        );
    }

    /// Returns the entries of a driver's error log, each with the number of its observations.
    pub(super) fn log(&self, driver: usize) -> Vec<(String, i64)> {
        let reader = ErrorLogReader::new(self.world.cnc(driver).error_log().clone());
        let mut entries = Vec::new();
        reader.read(0, |it| entries.push((it.lossy_text(), it.count.into())));
        entries
    }

    /// Connects a publication on one driver to a subscription on another.
    pub(super) fn line(&mut self, from: usize, to: usize, channel: &str) -> Line {
        let subscriptions = vec![self.world.subscribe(to, channel, STREAM)];
        let publication = self.world.publish(from, channel, STREAM);
        self.connected(publication, subscriptions)
    }

    pub(super) fn connected(
        &mut self,
        publication: ExclusivePublication,
        mut subscriptions: Vec<Subscription>,
    ) -> Line {
        self.world.until("a connection", |_| {
            let has_image = |it: &mut Subscription| it.is_connected();
            (subscriptions.iter_mut().all(has_image) && publication.is_connected()).then_some(())
        });
        Line {
            publication,
            subscriptions,
        }
    }

    /// Connects `client` to a server on driver 0. Returns the line of requests, the client's
    /// subscription to responses, and the channel on which the server can respond.
    pub(super) fn call(&mut self, client: usize) -> (Line, Subscription, String) {
        let responses = self.world.subscribe(client, RESPONSES, STREAM);
        let requests = "aeron:udp?endpoint=10.0.0.1:20100";
        let server = self.world.subscribe(0, requests, STREAM);
        let channel = naming(requests, responses.registration_id());
        let publication = self.world.publish(client, &channel, STREAM);
        let mut line = self.connected(publication, vec![server]);
        let image = line.subscriptions[0].images()[0].info().correlation_id();
        (line, responses, naming(RESPONSES, image))
    }

    /// Sends `count` messages of `length` bytes, and checks that each subscription gets them all.
    pub(super) fn exchange(&mut self, line: &mut Line, count: usize, length: usize) {
        let text = MARKER.repeat(length.div_ceil(MARKER.len()));
        let message = |number: usize| format!("{number:08}{}", &text[..length - 8]);
        let (mut offered, mut read) = (0, vec![0; line.subscriptions.len()]);
        self.world.until("all messages are read", |_| {
            while offered < count && line.publication.offer(message(offered).as_bytes()).is_ok() {
                offered += 1;
            }
            for (subscription, read) in line.subscriptions.iter_mut().zip(&mut read) {
                subscription.poll(64, |it| {
                    assert!(it.payload == message(*read).as_bytes());
                    *read += 1;
                });
            }
            read.iter().all(|read| *read == count).then_some(())
        });
    }

    /// Keeps messages flowing for a second, which is long enough for changed files to be read.
    pub(super) fn exchange_for_a_second(&mut self, line: &mut Line) {
        let end_ns = self.world.simulation.now_ns() + SECOND;
        while self.world.simulation.now_ns() < end_ns {
            self.exchange(line, 2, 100);
            self.world.run_for(10 * MS);
        }
    }
}

pub(super) const RESPONSES: &str = "aeron:udp?control-mode=response|control=10.0.0.1:20101";
