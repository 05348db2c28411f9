//! The text of an offline replay, in the form of `kept/0.1.0-41ccdf84.txt`.

use taranis::{
    cluster::Output,
    replay::{RecordedLog, Replay},
};

use super::service::both_versions;

/// Returns a line for each event with its position and its output. The last line is
/// the state.
pub fn transcript(log: &RecordedLog) -> String {
    let mut replay = Replay::new(log, both_versions()).unwrap();
    let mut text = String::new();
    while let Some(step) = replay.step().unwrap() {
        let position = step.event.position;
        let outputs: String = step.outputs.iter().map(describe).collect();
        text += &format!("{position} {outputs}\n");
    }
    text + &replay.service().state().unwrap().summary() + "\n"
}

/// Returns a release's transcript without the digests after the positions, whose hash was another, and
/// without the second cause that it guessed for a request which does not decode.
pub fn comparable(released: &str) -> String {
    let released = released.replace(", or a message has over 128 levels", "");
    let (events, state) = released.trim_end().rsplit_once('\n').unwrap();
    let line = |line: &str| {
        let (position, rest) = line.split_once(' ').unwrap();
        format!(
            "{position} {}\n",
            rest.find(';').map_or("", |at| &rest[at..])
        )
    };
    events.lines().map(line).collect::<String>() + state + "\n"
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
