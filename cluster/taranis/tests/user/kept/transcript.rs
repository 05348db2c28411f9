//! The text of an offline replay, in the form of `kept/0.1.0-41ccdf84.txt`.

use taranis::{
    cluster::{ClusteredService as _, Output},
    replay::{RecordedLog, Replay},
};

use super::service::both_versions;

/// Returns a line for each event with its position, the digest after it and its output. The last line is
/// the state.
pub fn transcript(log: &RecordedLog) -> String {
    let mut replay = Replay::new(log, both_versions()).unwrap();
    let mut text = String::new();
    while let Some(step) = replay.step().unwrap() {
        let position = step.event.position;
        let outputs: String = step.outputs.iter().map(describe).collect();
        let digest = replay.service().digest();
        let digest = digest.map_or("large".to_owned(), |it| format!("{it:016x}"));
        text += &format!("{position} {digest}{outputs}\n");
    }
    text + &replay.service().state().unwrap().summary() + "\n"
}

fn describe(output: &Output) -> String {
    match output {
        Output::Response { message, .. } => format!("; responds {}", message.escape_ascii()),
        Output::Published(message) => format!("; publishes {}", message.escape_ascii()),
        Output::Rejection(text) => format!("; rejects: {text}"),
        Output::Timer { id, .. } => format!("; schedules {id}"),
        other => panic!("the service does not send {other:?}"),
    }
}
