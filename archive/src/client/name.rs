//! The name of a recording, which is the `alias` of its channel.

use taranis_transport::uri::{ChannelUri, keys};

use super::ArchiveError;
use crate::context::{is_snapshot, output_alias};

const LENGTH_MAX: usize = 100;

/// A valid name, and the stream id within which it identifies a recording.
#[derive(Clone, Debug)]
pub(super) struct RecordingName {
    text: String,
    stream_id: i32,
}

impl RecordingName {
    pub(super) fn new(text: &str, stream_id: i32) -> Result<Self, ArchiveError> {
        let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"-_./".contains(&it);
        let channel = format!("aeron:ipc?{}={text}", keys::ALIAS);
        let allowed = if !(1..=LENGTH_MAX).contains(&text.len()) || !text.bytes().all(is_allowed) {
            "1 to 100 letters, digits and the characters - _ . /"
        } else if is_snapshot(&channel) || output_alias(&channel).is_some() {
            "a name that clusters do not use, as they do `snapshot` and `cluster-…-output`"
        } else {
            let text = text.to_owned();
            return Ok(Self { text, stream_id });
        };
        let name = text.to_owned();
        Err(ArchiveError::InvalidName { name, allowed })
    }

    pub(super) fn as_str(&self) -> &str {
        &self.text
    }

    pub(super) const fn stream_id(&self) -> i32 {
        self.stream_id
    }

    /// Returns the text for which an archive searches its channels. A longer name may contain it too.
    pub(super) fn fragment(&self) -> String {
        format!("{}={}", keys::ALIAS, self.text)
    }

    /// Returns whether a channel has exactly this name.
    pub(super) fn is_in(&self, channel: &str) -> bool {
        ChannelUri::parse(channel).is_ok_and(|it| it.get(keys::ALIAS) == Some(&self.text))
    }
}
