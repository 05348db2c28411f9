//! The note in the member record that the member lacks data, until it has recovered (09 §19.4 A).

use super::record::{KeptLog, Lack, Part};

#[derive(Debug)]
pub(crate) struct MissingData {
    pub(crate) part: Part<Option<Lack>>,
}

impl MissingData {
    pub(crate) const fn new(lack: Option<Lack>) -> Self {
        Self {
            part: Part::stored(lack),
        }
    }

    /// If the member lacks data whose loss has not been accepted, returns the position up to which that
    /// may have been committed.
    pub(crate) fn position(&self) -> Option<i64> {
        let lack = self.part.get().as_ref().filter(|it| !it.is_accepted)?;
        Some(lack.position)
    }

    pub(crate) fn kept_log(&self) -> Option<&KeptLog> {
        self.part.get().as_ref()?.log.as_ref()
    }

    /// Notes that the member lacks data, which was committed at least up to `position`.
    pub(crate) fn note(&mut self, position: i64) {
        let mut lack = self.part.get().clone().unwrap_or_default();
        lack.position = lack.position.max(position);
        self.part.set(Some(lack));
    }

    /// Keeps the entries of a recording log. Those of another archive take precedence, because the member
    /// has not recovered since it lost that one.
    pub(crate) fn keep(&mut self, log: KeptLog) {
        let mut lack = self.part.get().clone().unwrap_or_default();
        lack.log.take_if(|it| it.generation == log.generation);
        lack.log.get_or_insert(log);
        self.part.set(Some(lack));
    }

    pub(crate) fn clear(&mut self) {
        self.part.set(None);
    }
}
