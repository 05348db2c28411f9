//! Tests that a client without options has its request applied once, although the member dies before it responds.

use std::{error::Error, fs, process::ExitCode};

use taranis::{
    Program,
    cluster::{ClusterConnection, Rejection},
    typed::{Client, Context, Data, Service, Typed, decode, encode},
};
use taranis_cluster::connection::client_of;
use taranis_runtime::testing::until;

use crate::{
    dev_cluster::{Project, run_child},
    programs::Fixture,
};

/// The file that makes the service end its process once.
const FUSE: &str = "fuse";

/// Responds with the number of its requests.
#[derive(Clone, Default, Data)]
struct Count(u32);

impl Service for Count {
    type Request = u8;
    type Response = u32;
    type Query = ();
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, _: u8) -> Result<u32, Rejection> {
        if fs::remove_file(FUSE).is_ok() {
            std::process::exit(1);
        }
        self.0 += 1;
        Ok(self.0)
    }
}

fn run(arguments: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    let words: Vec<_> = arguments.iter().map(String::as_str).collect();
    let count: u32 = match words[1..] {
        ["connect-with", endpoints] => {
            Client::<Count>::connect_with(client_of(endpoints)?)?.request(&0)?
        }
        ["bytes", endpoints] => {
            decode(ClusterConnection::open(endpoints)?.request(&encode(&0_u8)?)?)?
        }
        _ => return Ok(Program::new(Typed::<Count>::default).run(arguments)),
    };
    println!("the count is {count}.");
    Ok(ExitCode::SUCCESS)
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child() {
    run_child(run);
}

fn is_applied_once(kind: &str) {
    let place = Fixture::new(&format!("typed-repeats-{kind}"));
    let project = Project::new("typed::repeats");
    let (dir, members) = (place.shm.join("driver"), &place.members);
    let node = format!(
        "node --dir {} --set cluster.members={members} --set cluster.dir=cluster --set archive.dir=archive \
         --set process.threading_mode=SHARED",
        dir.display()
    );
    fs::write(project.disk.join(FUSE), "").unwrap();
    let mut member = project.start(&node, "first");
    let mut client = project.start(&format!("{kind} {}", place.ingress), "client");
    until("the member dies", || member.try_wait().unwrap());
    let mut member = project.start(&node, "second");
    until("the client ends", || client.try_wait().unwrap());
    member.kill().unwrap();
    member.wait().unwrap();
    let output = project.read("client");
    assert!(output.contains("the count is 1."), "{output}");
}

#[test]
fn a_typed_client_with_options_has_its_request_applied_once() {
    is_applied_once("connect-with");
}

#[test]
fn a_client_that_takes_bytes_has_its_request_applied_once() {
    is_applied_once("bytes");
}
