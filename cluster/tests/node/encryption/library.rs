//! Tests of encrypted members that a program starts through the library.

use taranis_cluster::{
    demo::auction::Auction,
    node::{Flag, NodeBuilder, NodeSettings},
};
use taranis_runtime::signals::end_with_this_thread;

use super::{Keys, run};
use crate::harness::{LONG_TIMEOUTS, Nodes};

#[test]
fn a_member_of_the_library_serves_clients_and_the_remote_tool_under_require() {
    let keys = Keys::new("node-library-encrypted");
    let nodes = Nodes::configure("node-library-encrypted", None, 1, &LONG_TIMEOUTS);
    let flags = keys.flags("member-0", "require").into_iter();
    let flags = flags.map(|it| Flag::parse(it.trim_start_matches("--set=")).unwrap());
    let files = [nodes.config(0).to_owned()];
    let settings = NodeSettings::load(&files, |_| None, &flags.collect::<Vec<_>>()).unwrap();
    let builder = NodeBuilder::without_signals().with_member(&settings, Auction::new());
    let running = builder.unwrap().run(&settings.process).unwrap();

    let mut request = nodes.client_command();
    end_with_this_thread(&mut request);
    request.args(["request", "--query", "bids", "--timeout", "20"]);
    request.args(["--endpoints", &nodes.ingress_endpoints]);
    request.envs([
        ("AERON_DIR", keys.path("no-driver")),
        ("TARANIS_ENCRYPTION", "require".into()),
        ("TARANIS_ENCRYPTION_KEY", keys.path("client")),
        ("TARANIS_ENCRYPTION_TRUSTED", keys.path("trusted")),
    ]);
    let (is_done, output) = run(&mut request);
    assert!(is_done, "{output}");
    // The flags have the same effect as the variables.
    let mut request = nodes.client_command();
    end_with_this_thread(&mut request);
    request.args([
        "request",
        "--query",
        "bids",
        "--endpoints",
        &nodes.ingress_endpoints,
    ]);
    request.arg("--key").arg(keys.path("client"));
    request.arg("--trusted").arg(keys.path("trusted"));
    let (is_done, output) = run(&mut request);
    assert!(is_done, "{output}");
    let (_, status) = run(&mut keys.tool(&nodes, Some("operator"), "status"));
    assert!(status.contains("LEADER"), "{status}");
    running.stop().unwrap();
}
