//! The settings that control how one recording is written, derived from the archive's settings.

use std::path::PathBuf;

use taranis_runtime::io::Durability;

use crate::{
    checksum::Checksum,
    context::{Context, WriteMode},
};

/// How a recording is written.
#[derive(Clone, Debug)]
pub struct WriterSettings {
    /// The archive's directory.
    pub directory: PathBuf,
    /// Through the page cache or past it.
    pub mode: WriteMode,
    /// When a write counts as complete.
    pub durability: Durability,
    /// What takes the place of data frames' session ids.
    pub checksum: Option<Checksum>,
    /// Most bytes of a buffered write.
    pub io_length_max: usize,
}

impl WriterSettings {
    /// What the archive's settings say.
    pub fn of(context: &Context) -> Self {
        Self {
            directory: context.dir.clone(),
            mode: context.write_mode,
            durability: context.durability(),
            checksum: context.record_checksum,
            // In range by the setting's rule.
            io_length_max: context.file_io_max_length.0 as usize,
        }
    }
}
