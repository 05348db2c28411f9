//! Tests of the gateway on a simulated cluster.

use std::{fs, path::Path, sync::mpsc, time::Duration};

use taranis::{
    cluster::{ClusterClient, ClusterError, Rejection},
    node::{Flag, NodeSettings},
    testing::{Failure, TestCluster},
    typed::{Context, Data, Gateway, Service, TestClient, Typed, service_test},
};
use taranis_runtime::testing::FreshDir;

use super::service;

const REQUESTS: u64 = 1_500;

/// Expects the numbers from 1, rejects every seventh, and has a response that is too long for 100.
#[derive(Clone, Default, Data)]
struct Sequence(u64);

service!(Sequence, u64 => (u64, Vec<u8>), |this, _, number| {
    if number == 0 {
        return Ok((this.0, Vec::new()));
    } else if number.is_multiple_of(7) {
        return Err(format!("not {number}").into());
    }
    assert_eq!(number, this.0 + 1 + u64::from(this.0 % 7 == 6));
    this.0 = number;
    Ok((number, vec![0; if number == 100 { 20_000 } else { 0 }]))
});

#[test]
fn each_request_comes_back_once_in_order_and_with_its_own_outcome() -> Result<(), Failure> {
    service_test(Typed::<Sequence>::default)
        .with_seeds(1..=3)
        .run(|cluster| {
            let (mut client, mut gateway) =
                (ClusterClient::new(cluster.client_context()).ok(), None);
            let (outcomes, received) = mpsc::channel();
            cluster.start_client(move |aeron, now| {
                let new = || Gateway::<Sequence>::new(aeron, client.take().unwrap(), 8);
                let gateway = gateway.get_or_insert_with(new);
                gateway.poll(now, |request, outcome| {
                    outcomes.send((request, outcome)).unwrap()
                })?;
                assert!(gateway.in_flight() <= 8);
                while let Some(number) = gateway.next_number().filter(|it| *it <= REQUESTS) {
                    gateway.send(number, now)?;
                }
                Ok(gateway.next_number() == Some(REQUESTS + 1) && gateway.in_flight() == 0)
            });
            let mut all = Vec::new();
            for count in [200, 700] {
                while all.len() < count {
                    cluster.run_for(Duration::from_micros(100))?;
                    all.extend(received.try_iter());
                }
                let leader = cluster.leader()?;
                cluster.kill(leader)?;
                cluster.restart(leader)?;
            }
            cluster.wait_for_clients()?;
            all.extend(received.try_iter());
            assert!(all.iter().map(|it| it.0).eq(1..=REQUESTS));
            for (number, outcome) in all {
                match outcome {
                    Ok((response, _)) => assert_eq!(response, number),
                    Err(error) if number == 100 => assert!(error.to_string().contains("too long")),
                    Err(error) => assert_eq!(error.rejection(), Some(&*format!("not {number}"))),
                }
            }
            let last = TestClient::<Sequence>::connect(cluster)?.request(cluster, &0)?;
            assert_eq!(last.0, REQUESTS);
            Ok(())
        })
}

/// Counts its requests, and answers each with the count.
#[derive(Clone, Default, Data)]
struct Count(u64);

service!(Count, u64 => u64, |this, _, number| {
    this.0 += 1;
    assert_eq!(number, this.0);
    Ok(this.0)
});

/// How the process of a gateway ends after its last request.
#[derive(Clone, Copy, PartialEq)]
enum End {
    Clean,
    InFlight,
    /// It has all outcomes, and is killed.
    Killed,
    /// It stays idle until the returned `Sender` is dropped, and then ends without another poll.
    Later,
}

/// Runs a gateway with an id file until it has sent the request `last`. Returns the number that it began with.
fn run_gateway(
    cluster: &mut TestCluster,
    path: &Path,
    last: u64,
    end: End,
) -> Result<(Result<u64, ClusterError>, mpsc::Sender<()>), Failure> {
    let (mut client, path) = (
        ClusterClient::new(cluster.client_context()).ok(),
        path.to_owned(),
    );
    let ((results, result), (alive, is_alive)) = (mpsc::channel(), mpsc::channel());
    let (mut gateway, mut first, mut is_idle) = (None, None, false);
    cluster.start_client(move |aeron, now| {
        if is_idle {
            let has_ended = is_alive.try_recv() == Err(mpsc::TryRecvError::Disconnected);
            return Ok(gateway.take_if(|_| has_ended).is_some());
        }
        if let Some(client) = client.take() {
            gateway = Some(Gateway::<Count>::new(aeron, client, 8).with_id_file(&path)?);
        }
        let it = gateway.as_mut().unwrap();
        let check = |request, outcome: Result<_, _>| assert_eq!(outcome.ok(), Some(request));
        if let Err(error) = it.poll(now, check) {
            gateway = None;
            results.send(Err(error))?;
            return Ok(true);
        }
        first = first.or(it.next_number());
        while let Some(number) = it.next_number().filter(|it| *it <= last) {
            it.send(number, now)?;
        }
        if it.next_number() != Some(last + 1) || end != End::InFlight && it.committed() < Some(last)
        {
            return Ok(false);
        }
        let before = fs::read(&path)?;
        is_idle = end == End::Later;
        gateway.take_if(|_| !is_idle);
        if end == End::Killed {
            fs::write(&path, before)?;
        }
        results.send(Ok(first.unwrap()))?;
        Ok(!is_idle)
    });
    loop {
        cluster.run_for(Duration::from_millis(10))?;
        if let Ok(result) = result.try_recv() {
            return Ok((result, alive));
        }
    }
}

/// Runs a test on a cluster that forgets a caller after a second.
fn with_id_file(name: &str, test: impl Fn(&mut TestCluster, &Path) -> Result<(), Failure>) {
    let dir = FreshDir::on_disk(name);
    let forgetful = |settings: NodeSettings| {
        let (file, flag) = (dir.join("node.toml"), "cluster.caller_timeout=1s");
        fs::write(&file, settings.to_toml()).unwrap();
        NodeSettings::load(&[file], |_| None, &[Flag::parse(flag).unwrap()]).unwrap()
    };
    let tested = service_test(Typed::<Count>::default)
        .with_seeds([1])
        .with_settings(forgetful)
        .run(|cluster| test(cluster, &dir.join("gateway.id")));
    tested.unwrap();
}

const NIGHT: Duration = Duration::from_secs(2);

#[test]
fn numbering_continues_after_a_clean_end_although_the_cluster_has_forgotten_the_gateway() {
    with_id_file("gateway-clean", |cluster, path| {
        let mut begins_with = |pause, last, end| {
            cluster.run_for(pause)?;
            Ok::<_, Failure>(run_gateway(cluster, path, last, end)?.0.unwrap())
        };
        assert_eq!(begins_with(Duration::ZERO, 10, End::Killed)?, 1);
        // A file in format 6 has only the id, and an editor may add to it.
        let text = fs::read_to_string(path).unwrap();
        fs::write(path, format!("\u{feff}{}\r\n\r\n", &text[..32])).unwrap();
        assert_eq!(begins_with(Duration::ZERO, 20, End::Clean)?, 11);
        assert_eq!(begins_with(NIGHT, 30, End::Killed)?, 21);
        assert_eq!(begins_with(Duration::ZERO, 30, End::Clean)?, 31);
        assert_eq!(begins_with(NIGHT, 30, End::Clean)?, 31);
        assert_eq!(begins_with(NIGHT, 40, End::Clean)?, 31);
        assert_eq!(begins_with(Duration::ZERO, 50, End::Clean)?, 41);
        Ok(())
    });
}

#[test]
fn a_forgotten_gateway_without_a_clean_end_fails_until_its_count_is_given() {
    for end in [End::InFlight, End::Killed] {
        with_id_file("gateway-unclean", |cluster, path| {
            run_gateway(cluster, path, 10, End::Clean)?.0.unwrap();
            run_gateway(cluster, path, 15, end)?.0.unwrap();
            cluster.run_for(NIGHT)?;
            for _ in 0..2 {
                let began = run_gateway(cluster, path, 20, End::Clean)?.0;
                assert!(matches!(began, Err(ClusterError::Expired)), "{began:?}");
            }
            let text = fs::read_to_string(path).unwrap();
            fs::write(path, text + "\nended after 15 requests").unwrap();
            assert_eq!(run_gateway(cluster, path, 20, End::Clean)?.0.unwrap(), 16);
            Ok(())
        });
    }
}

#[test]
fn the_end_of_a_superseded_gateway_leaves_no_count() {
    with_id_file("gateway-superseded", |cluster, path| {
        let (_, older) = run_gateway(cluster, path, 10, End::Later)?;
        assert_eq!(run_gateway(cluster, path, 20, End::Killed)?.0.unwrap(), 11);
        drop(older);
        cluster.run_for(NIGHT)?;
        let began = run_gateway(cluster, path, 30, End::Clean)?.0;
        assert!(matches!(began, Err(ClusterError::Expired)), "{began:?}");
        Ok(())
    });
}
