//! The messages by which leadership depends on progress (09 §19.4 L). Aeron's members and earlier
//! releases ignore them (08 §1.1).

use taranis_runtime::sbe;

use super::codecs::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// A member's notice that it is behind with its work, which it repeats, or that it has caught up.
    Lateness = 1005, block 8 {
        member_id: i32,
        is_late: bool,
    }

    /// A leader's notice that it has stepped down. Its log stream may be slow to end, and it cannot
    /// canvass while its disk hangs.
    Resignation = 1006, block 12 {
        leadership_term_id: i64,
        leader_member_id: i32,
    }
}
