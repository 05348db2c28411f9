//! Counters: 64-bit values in shared memory, each with an id, a type, a key and a label. Any
//! process that maps them can read them (spec 01 §5, 02 §7.1).
//!
//! A single [`CountersManager`] allocates and frees ids. A value is written through an
//! [`AtomicCounter`]. A [`CountersReader`] finds and reads counters.
//!
//! ```
//! use taranis_runtime::mem::{Region, counters::{CountersManager, open_counters}};
//!
//! let (values, metadata) = (Region::heap(128 * 16), Region::heap(512 * 16));
//! let mut manager = CountersManager::new(values.clone(), metadata.clone(), 1_000)?;
//! let now_ms = 1_700_000_000_000;
//! let id = manager.allocate(now_ms, 42, b"key", "snd-pos")?;
//! manager.set_registration_id(id, 7)?;
//! let position = manager.atomic(id)?;
//! position.set(4096);
//!
//! let reader = open_counters(values, metadata)?;
//! assert_eq!(reader.find(42, 7), Some(id));
//! assert_eq!(reader.get(id).map(|counter| (counter.value(), counter.label())), Some((4096, "snd-pos".to_owned())));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod handle;
mod held;
mod label;
mod layout;
mod manager;
mod reader;

pub use handle::{AtomicCounter, ReadableCounter};
pub use held::HeldCounter;
pub use label::Label;
pub use layout::{BadCounters, MAX_LABEL_LEN, METADATA_RECORD_LEN, VALUE_RECORD_LEN};
pub use manager::{CountersFull, CountersManager, NotAllocated};
pub use reader::{Counter, CountersReader, State, open_counters};
