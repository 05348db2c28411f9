//! A number that a process leaves in its mark file for the next one. It counts only together with its
//! complement, because a damaged number could otherwise suppress every snapshot or digest.

use taranis_runtime::mem::Region;

/// The places of a number and of its complement. Without a region, nothing is ever noted.
#[derive(Clone, Debug, Default)]
pub(crate) struct CheckedWord {
    region: Option<Region>,
    offsets: [usize; 2],
}

impl CheckedWord {
    /// Takes the offsets of the number and of its complement.
    pub(crate) const fn new(region: Option<Region>, offsets: [usize; 2]) -> Self {
        Self { region, offsets }
    }

    /// Returns the number, unless there is none or it is damaged.
    pub(crate) fn read(&self) -> Option<i64> {
        let [value, check] = self.words()?;
        (check == !value).then_some(value)
    }

    /// Returns the number of a release that wrote no complement, and so left that word zero.
    pub(crate) fn read_unchecked(&self) -> Option<i64> {
        let [value, check] = self.words()?;
        (check == 0).then_some(value)
    }

    /// Notes a number, or that there is none.
    pub(crate) fn write(&self, value: Option<i64>) {
        let Some(region) = &self.region else {
            return;
        };
        let words = value.map_or([0; 2], |it| [it, !it]);
        for (at, word) in self.offsets.into_iter().zip(words) {
            // The write cannot fail, because the offsets lie within the header of every mark file.
            let _ = region.write(at, &word.to_le_bytes());
        }
    }

    fn words(&self) -> Option<[i64; 2]> {
        let [value, check] = self.offsets.map(|at| {
            let mut bytes = [0; 8];
            self.region.as_ref()?.read(at, &mut bytes).ok()?;
            Some(i64::from_le_bytes(bytes))
        });
        Some([value?, check?])
    }
}
