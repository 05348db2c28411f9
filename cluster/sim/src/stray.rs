//! The agent behind [`Bug::StrayRecordings`](super::Bug::StrayRecordings). It begins a snapshot
//! recording whose channel does not say which member owns it, and abandons it.

use taranis_archive::client::ArchiveContext;
use taranis_cluster::node::simulated::internals::{self, add_agent};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
};
use taranis_transport::client::Aeron;

use taranis_cluster::{
    archive_ops::{
        login::ArchiveLogin,
        snapshot::{SERVICE_STREAM, SnapshotRecording},
    },
    node::{NodeBuilder, NodeError, NodeSettings},
};

const CHANNEL: &str = "aeron:ipc";
const WAKE_NS: i64 = 1_000_000;

/// Adds the agent to a process that has a driver and an archive.
pub(super) fn add_recorder(
    builder: &mut NodeBuilder,
    settings: &NodeSettings,
) -> Result<(), NodeError> {
    let (aeron, conductor) = internals::connect(builder, settings, "stray")?;
    let server = &settings.archive.server;
    let archive = ArchiveLogin::new(ArchiveContext {
        control_channel: server.local_control_channel.clone(),
        control_stream_id: server.local_control_stream_id,
        control_response_channel: server.local_control_channel.clone(),
        ..ArchiveContext::default()
    });
    let recorder = StrayRecorder {
        aeron,
        archive,
        recording: None,
    };
    // Use the role names of an additional service, for which every threading mode has a thread.
    add_agent(builder, "service-9-client", Box::new(conductor));
    add_agent(builder, "service-9", Box::new(recorder));
    Ok(())
}

struct StrayRecorder {
    aeron: Aeron,
    archive: ArchiveLogin,
    recording: Option<SnapshotRecording>,
}

impl Agent for StrayRecorder {
    fn name(&self) -> &str {
        "stray"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let (aeron, now) = (&self.aeron, cycle.now);
        cycle.wake.at(now.mono_ns + WAKE_NS);
        let Some(recording) = &mut self.recording else {
            let begun =
                SnapshotRecording::begin(aeron, &self.archive, CHANNEL, SERVICE_STREAM, None, now);
            self.recording = Some(begun.map_err(Fault::stop)?);
            return Ok(WorkStatus::Worked(1));
        };
        if recording.poll(aeron, now).map_err(Fault::stop)? {
            self.recording = None;
            return Ok(WorkStatus::Finished);
        }
        Ok(WorkStatus::Worked(0))
    }
}
