//! Runs the example `exchange` on real processes, through kills, partitions, replacements and an activation.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the test controls real processes"
)]

#[path = "../../examples/exchange/main.rs"]
#[expect(dead_code, reason = "the test passes the arguments itself")]
mod example;
#[path = "../../../tests/node/hosts.rs"]
#[expect(dead_code, reason = "the test needs no hostnames")]
mod hosts;

use std::{env, fs, path::PathBuf, process::ExitCode};

use taranis::node::{NodeBuilder, NodeSettings};
use taranis_cluster::{
    admin::local::Member, module::monitoring::statistics::IMPAIRED, program::local_node::LocalNode,
};
use taranis_runtime::testing::{FreshDir, TIMEOUT, until};
use taranis_transport::counters::type_id;

use self::{
    example::book::{Book, Order},
    hosts::Hosts,
};

const ARGUMENTS: &str = "TARANIS_TEST_ARGUMENTS";
/// The index of the clients' host, and of their processes after those of the members.
const DRIVER: usize = 3;
const GATEWAY: usize = 4;
const DROP_COPY: usize = 5;
const ELECTION_CLOSED: i64 = 17;
const LEADER: i64 = 2;

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child() {
    let arguments = env::var(ARGUMENTS).unwrap();
    if arguments == "driver" {
        let settings = NodeSettings::default().with_env().unwrap();
        let mut builder = NodeBuilder::new().unwrap();
        builder.add_driver(&settings).unwrap();
        builder.run(&settings.process).unwrap().wait().unwrap();
    }
    let words = format!("exchange {arguments}");
    let words: Vec<_> = words.split(' ').map(str::to_owned).collect();
    assert_eq!(example::run(&words).unwrap(), ExitCode::SUCCESS);
}

struct Exchange {
    processes: [LocalNode; 6],
    hosts: Hosts,
    shm: FreshDir,
    disk: FreshDir,
}

impl Exchange {
    fn start(&mut self, at: usize, arguments: &str) {
        let host = at.min(DRIVER);
        let list = |separator, entry: fn(usize, String) -> String| {
            [0, 1, 2]
                .map(|id| entry(id, self.hosts.address(id)))
                .join(separator)
        };
        let members = list("|", |id, it| {
            format!("{id},{it}:9002,{it}:9003,{it}:9004,{it}:0,{it}:9001")
        });
        let egress = format!(
            "aeron:udp?endpoint={}:{}|term-length=1m",
            self.hosts.address(DRIVER),
            9_000 + at
        );
        let mut command = self
            .hosts
            .command(host, env::current_exe().unwrap().to_str().unwrap());
        command
            .args(["--exact", "exchange::child", "--ignored", "--nocapture"])
            .current_dir(self.disk.path())
            .env(ARGUMENTS, arguments)
            .env("AERON_DIR", self.driver_dir(host))
            .env("AERON_THREADING_MODE", "SHARED")
            .env("AERON_TERM_BUFFER_LENGTH", "1m")
            .env("AERON_COUNTERS_BUFFER_LENGTH", "1m")
            .env("AERON_IPC_TERM_BUFFER_LENGTH", "1m")
            .stdout(fs::File::create(self.disk.join(format!("{at}.out"))).unwrap());
        if at < DRIVER {
            command.envs([
                ("AERON_CLUSTER_MEMBERS", &*members),
                ("TARANIS_ENCRYPTION", "off"),
                ("AERON_CLUSTER_MEMBER_ID", &at.to_string()),
                ("AERON_CLUSTER_DIR", &format!("{at}/cluster")),
                ("AERON_ARCHIVE_DIR", &format!("{at}/archive")),
                ("AERON_ARCHIVE_SEGMENT_FILE_LENGTH", "1m"),
                ("AERON_CLUSTER_LOG_CHANNEL", "aeron:udp?term-length=1m"),
                ("AERON_CLUSTER_LEADER_HEARTBEAT_TIMEOUT", "1s"),
                ("AERON_CLUSTER_ELECTION_TIMEOUT", "500ms"),
                ("AERON_CLUSTER_STARTUP_CANVASS_TIMEOUT", "2s"),
                ("TARANIS_CLUSTER_SNAPSHOT_INTERVAL", "2s"),
                ("TARANIS_CLUSTER_SNAPSHOTS_KEPT", "2"),
                ("TARANIS_CLUSTER_PURGE_DELAY", "0ns"),
            ]);
        } else if at > DRIVER {
            command
                .env(
                    "AERON_CLUSTER_INGRESS_ENDPOINTS",
                    list(",", |id, it| format!("{id}={it}:9002")),
                )
                .env("AERON_CLUSTER_EGRESS_CHANNEL", egress);
        }
        self.processes[at].start(&mut command).unwrap();
    }

    fn start_again(&mut self, at: usize) {
        let arguments = match at {
            DRIVER => "driver",
            GATEWAY => "gateway caller.txt 1000000000",
            DROP_COPY => "drop-copy copy.txt",
            _ => "node --log-level info",
        };
        self.start(at, arguments);
    }

    fn driver_dir(&self, host: usize) -> PathBuf {
        self.shm.join(host.to_string())
    }

    fn counter(&self, member: usize, type_id: i32) -> Option<i64> {
        let counters = self.processes[member].counters(&self.driver_dir(member))?;
        let found = counters.iter().find(|it| it.type_id() == type_id);
        found.map(|it| it.value())
    }

    /// Waits for a condition, while no process may end by itself.
    #[track_caller]
    fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let began = std::time::Instant::now();
        until(what, || {
            let ended = self
                .processes
                .iter_mut()
                .position(|it| it.try_exit().unwrap().is_some());
            if ended.is_some() || began.elapsed() > TIMEOUT / 2 {
                let logs = self.processes.each_ref().map(LocalNode::log);
                panic!("{what}; ended: {ended:?}\n{}", logs.join("\n-----\n"));
            }
            holds(self).then_some(())
        });
    }

    /// Waits until all members are in the cluster and can vote, and returns the leader.
    fn settle(&mut self) -> usize {
        let leader = |it: &Self| {
            (0..3).find(|id| it.counter(*id, type_id::CLUSTER_NODE_ROLE) == Some(LEADER))
        };
        let closed = Some(ELECTION_CLOSED);
        self.until("all members have settled", |it| {
            (0..3).all(|id| it.counter(id, type_id::ELECTION_STATE) == closed)
                && (0..3).all(|id| it.counter(id, IMPAIRED) == Some(0))
                && leader(it).is_some()
        });
        leader(self).unwrap_or(0)
    }

    fn copied(&self) -> u64 {
        fs::metadata(self.disk.join("copy.txt")).map_or(0, |it| it.len())
    }

    /// Waits until the drop copy has grown by more than the output of a window of orders.
    fn trade(&mut self) {
        let enough = self.copied() + 200_000;
        self.until("the drop copy grows", |it| it.copied() > enough);
    }

    fn inject(&mut self, round: usize) {
        let leader = self.settle();
        let member = if round % 10 < 5 {
            leader
        } else {
            (leader + 1) % 3
        };
        match round % 5 {
            0 | 2 => {
                self.processes[member].kill().unwrap();
                self.trade();
                if round % 5 == 2 {
                    fs::remove_dir_all(self.disk.join(member.to_string())).unwrap();
                }
                self.start_again(member);
            }
            1 | 3 => {
                self.hosts.set_connected(member, false);
                self.trade();
                self.hosts.set_connected(member, true);
            }
            _ => {
                for at in [GATEWAY, DROP_COPY, member] {
                    self.processes[at].kill().unwrap();
                    self.start_again(at);
                }
            }
        }
        self.trade();
    }
}

#[test]
fn every_order_is_applied_once_and_the_drop_copy_has_every_fill_once() {
    let Some(hosts) = Hosts::make("exchange", DRIVER + 1) else {
        return;
    };
    let (shm, disk) = (FreshDir::in_shm("exchange"), FreshDir::on_disk("exchange"));
    let mut exchange = Exchange {
        processes: std::array::from_fn(|at| LocalNode::new(disk.join(format!("{at}.log")))),
        hosts,
        shm,
        disk,
    };
    (0..=DRIVER).for_each(|at| exchange.start_again(at));
    exchange.until("the clients' driver runs", |it| {
        it.processes[DRIVER]
            .counters(&it.driver_dir(DRIVER))
            .is_some()
    });
    (GATEWAY..=DROP_COPY).for_each(|at| exchange.start_again(at));
    exchange.trade();
    for log in exchange.processes[..DRIVER].iter().map(LocalNode::log) {
        assert!(
            log.contains("CANVASS") && !log.contains("cannot complete the output"),
            "{log}"
        );
    }
    let faults = env::var("TARANIS_EXCHANGE_FAULTS").map_or(5, |it| it.parse().unwrap());
    for round in 0..faults {
        if round == faults / 2 {
            // The gateway and the drop copy keep the types of version 1.
            let leader = exchange.settle();
            let member = Member::find(&exchange.driver_dir(leader), None).unwrap();
            // The leader refuses this during one of the snapshots that the trading causes.
            exchange.until("version 2 is active", |_| {
                match member.activate(2, TIMEOUT) {
                    Err(error) if error.to_string().contains("SNAPSHOT") => false,
                    activated => activated.map(|_| true).unwrap(),
                }
            });
            exchange.trade();
        }
        exchange.inject(round);
    }

    exchange.processes[GATEWAY].kill().unwrap();
    exchange.start(GATEWAY, "gateway caller.txt 0");
    let status = until("the gateway ends", || {
        exchange.processes[GATEWAY].try_exit().unwrap()
    });
    assert!(status.success(), "{}", exchange.processes[GATEWAY].log());
    let printed = fs::read_to_string(exchange.disk.join(format!("{GATEWAY}.out"))).unwrap();
    let (before, _) = printed.split_once(" orders are committed").unwrap();
    let committed: i64 = before.split_whitespace().last().unwrap().parse().unwrap();

    let mut book = Book::default();
    let expected: Vec<_> = (1..=committed)
        .flat_map(|id| book.submit(Order::sample(id)))
        .map(|event| format!("{event:?}"))
        .collect();
    let read = |it: &Exchange| fs::read_to_string(it.disk.join("copy.txt")).unwrap();
    exchange.until("the drop copy is complete", |it| {
        read(it).matches('\n').count() >= expected.len()
    });
    let copy = read(&exchange);
    let mut actual = copy.lines().map(|line| line.split_once(' ').unwrap().1);
    expected
        .iter()
        .for_each(|event| assert_eq!(actual.next(), Some(&**event)));
    assert_eq!(actual.next(), None);
    let fills = expected.len() as i64 - committed;
    assert!(fills > committed / 2);
    println!("{committed} orders and {fills} fills through {faults} faults");

    // A higher price would sweep the book, whose size grows with the run, in one callback.
    let (id, price, quantity) = (-7, 100, 1_000_000);
    let own_fills = book
        .submit(Order {
            id,
            price,
            quantity,
        })
        .len()
        - 1;
    exchange.start(GATEWAY, &format!("maker {} {price} {quantity}", -id));
    exchange.until("the maker's order rests", |it| {
        read(it).contains("Accepted(-7)")
    });
    exchange.processes[DROP_COPY].kill().unwrap();
    exchange.start(DROP_COPY, "gateway caller.txt 1000000000");
    let path = exchange.disk.join(format!("{GATEWAY}.out"));
    exchange.until("the maker is told of a fill by a later order", |_| {
        fs::read_to_string(&path)
            .unwrap()
            .matches("filled ")
            .count()
            > own_fills
    });
}
