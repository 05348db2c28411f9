//! A reader for the error logs of a node's components. The node does not have to be running
//! (08 §2.6, §7.1).

use std::path::{Path, PathBuf};

use taranis_runtime::mem::{
    RegionMapper,
    error_log::{ErrorLogReader, is_error},
    mark_file::{MarkFileReader, layout},
};
use taranis_transport::{
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    tools::errors::{DistinctError, text},
};

use super::{
    error::{OperatorError, of_file},
    files::{MODULE_MARK, mark_at},
};
use crate::{
    admin::output::{Cell, Table},
    module::SERVICES_MAX,
};

/// The indexes of two directory names among a mark file's variable-length fields (08 §2.2).
const AERON_DIR: usize = 0;
const SERVICES_DIR: usize = 5;

/// The error logs of a node's consensus module, driver and services, since each was last started.
#[derive(Debug)]
pub struct ErrorLogs(Vec<(String, ErrorLogReader)>);

impl ErrorLogs {
    /// Finds the error logs through the mark files in a Taranis or Aeron `cluster.dir`. The
    /// driver's log is omitted if its directory no longer exists.
    ///
    /// # Errors
    /// [`OperatorError::File`] if the directory has no `cluster-mark.dat`, or if a mark file cannot
    /// be opened. [`OperatorError::Attach`] if this user may not read the driver's log.
    pub fn find(cluster_dir: &Path) -> Result<Self, OperatorError> {
        let lacks = "no cluster-mark.dat found; expected the cluster.dir of a node that has run";
        let module = mark_at(cluster_dir, MODULE_MARK)?
            .ok_or(lacks)
            .map_err(of_file(cluster_dir))?;
        let mut logs = vec![("consensus module".to_owned(), module.error_log())];
        if let Some(aeron_dir) = directory(&module, AERON_DIR) {
            match probe_cnc(&RegionMapper::of_files_to_read(), &aeron_dir.join(CNC_FILE)) {
                Ok(CncProbe::Found(cnc)) => {
                    logs.push(("driver".to_owned(), Some(cnc.error_log().clone())));
                }
                Err(source) if source.is_denied() => {
                    return Err(OperatorError::Attach { aeron_dir, source });
                }
                Ok(_) | Err(_) => {}
            }
        }
        let elsewhere = directory(&module, SERVICES_DIR);
        for id in 0..SERVICES_MAX {
            let name = format!("{MODULE_MARK}-service-{id}");
            let mark = match (mark_at(cluster_dir, &name)?, &elsewhere) {
                (None, Some(dir)) => mark_at(dir, &name)?,
                (here, _) => here,
            };
            logs.extend(mark.map(|mark| (format!("service {id}"), mark.error_log())));
        }
        let logs = logs
            .into_iter()
            .filter_map(|(part, log)| Some((part, ErrorLogReader::new(log?))));
        Ok(Self(logs.collect()))
    }

    /// Returns whether any entry is more than a warning.
    pub fn has_failures(&self) -> bool {
        let mut entries = self
            .0
            .iter()
            .flat_map(|(_, log)| DistinctError::all_of(log));
        entries.any(|entry| is_error(&entry.text))
    }

    /// Formats the distinct errors of each component, with their counts and times.
    pub fn to_text(&self) -> String {
        let of_part = |(part, log): &(String, ErrorLogReader)| {
            format!(
                "{part}:\n{}",
                text(&DistinctError::all_of(log)).trim_start()
            )
        };
        self.0.iter().map(of_part).collect::<Vec<_>>().join("\n")
    }

    /// Returns a table with one row for each distinct error of each component.
    pub fn to_table(&self) -> Table {
        let mut table = Table::new(&["part", "count", "first_ms", "last_ms", "text"]);
        for (part, log) in &self.0 {
            log.read(0, |seen| {
                table.add(vec![
                    Cell::Text(part.clone()),
                    Cell::Number(seen.count.into()),
                    Cell::Number(seen.first_ms),
                    Cell::Number(seen.last_ms),
                    Cell::Text(seen.lossy_text()),
                ]);
            });
        }
        table
    }
}

/// Returns the path in the mark file's variable-length field with index `number`, if it is set.
fn directory(mark: &MarkFileReader, number: usize) -> Option<PathBuf> {
    let mut texts = vec![0; layout::HEADER_LEN - layout::VARIABLE_DATA_OFFSET];
    mark.region()
        .read(layout::VARIABLE_DATA_OFFSET, &mut texts)
        .ok()?;
    let (mut text, mut rest) = (&[][..], &texts[..]);
    for _ in 0..=number {
        let (length, behind) = rest.split_first_chunk()?;
        (text, rest) =
            behind.split_at_checked(usize::try_from(u32::from_le_bytes(*length)).ok()?)?;
    }
    let text = str::from_utf8(text).ok()?;
    (!text.is_empty() && !mark.is_legacy()).then(|| text.into())
}
