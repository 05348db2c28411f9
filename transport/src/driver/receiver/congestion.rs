//! Congestion control, which sets the receiver window of an image (spec 03 §5).
//!
//! This module does no I/O. The conductor runs it once per duty cycle for each image that uses
//! CUBIC.

use taranis_runtime::config::{Nanos, Setting};

/// CUBIC's growth constant and its decrease factor on loss (RFC 8312), with Aeron's values.
const C: f64 = 0.4;
const B: f64 = 0.2;
const FIRST_DATAGRAMS: i32 = 10;

/// The driver-wide choice of congestion control for receivers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CongestionSupplier {
    /// Each channel chooses with its `cc` parameter. The default is a static window.
    #[default]
    Default,
    /// All channels use a static window, regardless of `cc`.
    Static,
    /// All channels use CUBIC, regardless of `cc`.
    Cubic,
}

impl Setting for CongestionSupplier {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "default" | "aeron_congestion_control_default_strategy_supplier" => Some(Self::Default),
            "static" | "aeron_static_window_congestion_control_strategy_supplier" => {
                Some(Self::Static)
            }
            "cubic" | "aeron_cubic_congestion_control_strategy_supplier" => Some(Self::Cubic),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self {
            Self::Default => "default",
            Self::Static => "static",
            Self::Cubic => "cubic",
        }
        .to_owned()
    }
}

/// The congestion control of one image.
#[derive(Clone, Debug)]
pub(crate) enum Congestion {
    Static { window: i32 },
    Cubic(Cubic),
}

/// The inputs to congestion control in one duty cycle.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CongestionInputs {
    pub(crate) now_ns: i64,
    /// Whether a new gap was detected.
    pub(crate) is_lossy: bool,
    /// Whether the slowest subscriber has passed the last advertised position.
    pub(crate) has_moved: bool,
    /// The last measured round-trip time, or 0 if there is none.
    pub(crate) rtt_ns: i64,
}

impl Congestion {
    /// Returns the current receiver window, in bytes.
    pub(crate) fn window(&self) -> i32 {
        match self {
            Self::Static { window } => *window,
            Self::Cubic(cubic) => cubic.datagrams * cubic.mtu,
        }
    }

    /// Returns whether the window is below its full size.
    pub(crate) fn is_growing(&self) -> bool {
        matches!(self, Self::Cubic(cubic) if cubic.datagrams < cubic.datagrams_max)
    }

    /// Adapts the window, and returns whether a status message should be sent immediately.
    pub(crate) fn adapt(&mut self, seen: CongestionInputs) -> bool {
        match self {
            Self::Static { .. } => false,
            Self::Cubic(cubic) => cubic.adapt(seen),
        }
    }
}

/// The settings of [`Cubic`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CubicSettings {
    pub(crate) initial_rtt: Nanos,
    pub(crate) tcp_mode: bool,
}

/// CUBIC congestion control. The window is a whole number of datagrams, and grows with the cube of
/// the time since the last loss.
#[derive(Clone, Debug)]
pub(crate) struct Cubic {
    settings: CubicSettings,
    mtu: i32,
    datagrams: i32,
    datagrams_max: i32,
    /// The window just before the last loss, in datagrams.
    before_loss: i32,
    /// The number of seconds after a loss until the window is back at `before_loss`.
    back_after: f64,
    lost_ns: i64,
    adapted_ns: i64,
}

impl Cubic {
    pub(crate) fn new(settings: CubicSettings, window: i32, mtu: i32, now_ns: i64) -> Self {
        let datagrams_max = (window / mtu).max(1);
        Self {
            settings,
            mtu,
            datagrams: FIRST_DATAGRAMS.min(datagrams_max),
            datagrams_max,
            before_loss: datagrams_max,
            back_after: back_after(datagrams_max),
            lost_ns: now_ns,
            adapted_ns: now_ns,
        }
    }

    fn adapt(&mut self, seen: CongestionInputs) -> bool {
        if seen.is_lossy {
            self.before_loss = self.datagrams;
            self.back_after = back_after(self.datagrams);
            self.datagrams = ((f64::from(self.datagrams) * (1.0 - B)) as i32).max(1);
            self.lost_ns = seen.now_ns;
            return true;
        }
        let is_due = self.adapted_ns + self.settings.initial_rtt.0 < seen.now_ns;
        if self.datagrams < self.datagrams_max && is_due {
            self.grow(seen);
        }
        // With a one-datagram window, the remaining space may be too short for the next datagram,
        // so advertise every advance.
        self.datagrams == 1 && seen.has_moved
    }

    fn grow(&mut self, seen: CongestionInputs) {
        let seconds = (seen.now_ns - self.lost_ns) as f64 / 1e9;
        let cube = (C * (seconds - self.back_after).powi(3)) as i32;
        let mut datagrams = self.before_loss.saturating_add(cube);
        if self.settings.tcp_mode && datagrams < self.before_loss {
            let rtt = seen.rtt_ns.max(self.settings.initial_rtt.0).max(1) as f64 / 1e9;
            let shrunk = f64::from(self.before_loss) * (1.0 - B);
            let estimate = shrunk + (3.0 * B / (2.0 - B)) * (seconds / rtt);
            datagrams = datagrams.max(estimate as i32);
        }
        self.datagrams = datagrams.clamp(1, self.datagrams_max);
        self.adapted_ns = seen.now_ns;
    }
}

fn back_after(datagrams: i32) -> f64 {
    (f64::from(datagrams) * B / C).cbrt()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MTU: i32 = 1_408;
    const WINDOW: i32 = 128 * 1_024;
    const SECOND: i64 = 1_000_000_000;

    fn cubic(tcp_mode: bool) -> Congestion {
        let settings = CubicSettings {
            initial_rtt: Nanos(100_000),
            tcp_mode,
        };
        Congestion::Cubic(Cubic::new(settings, WINDOW, MTU, 0))
    }

    fn calm(now_ns: i64) -> CongestionInputs {
        CongestionInputs {
            now_ns,
            is_lossy: false,
            has_moved: false,
            rtt_ns: 0,
        }
    }

    /// The window starts at ten datagrams, shrinks by a fifth on loss, recovers along the cubic
    /// curve, and never exceeds the configured window (03 §5.2).
    #[test]
    fn a_window_shrinks_at_a_loss_and_grows_back() {
        let mut window = cubic(false);
        assert_eq!(window.window(), 10 * MTU);
        assert!(!window.adapt(calm(10 * SECOND)));
        let most = WINDOW / MTU * MTU;
        assert_eq!(window.window(), most);
        let lossy = CongestionInputs {
            is_lossy: true,
            ..calm(10 * SECOND)
        };
        assert!(window.adapt(lossy), "told at once");
        assert_eq!(window.window(), 74 * MTU, "of 93");
        let mut before = window.window();
        for step in 1..40 {
            window.adapt(calm(10 * SECOND + step * SECOND / 10));
            assert!(window.window() >= before);
            before = window.window();
        }
        assert_eq!(window.window(), most);
    }

    #[test]
    fn a_window_is_never_less_than_a_datagram() {
        let mut window = cubic(true);
        for at in 1..40 {
            let lossy = CongestionInputs {
                is_lossy: true,
                ..calm(at)
            };
            assert!(window.adapt(lossy));
        }
        assert_eq!(window.window(), MTU);
        let moved = CongestionInputs {
            has_moved: true,
            ..calm(40)
        };
        assert!(window.adapt(moved));
        assert!(!window.adapt(calm(40)));
    }

    /// With a short round-trip time, standard TCP grows faster than CUBIC, and TCP mode matches it
    /// (03 §5.2).
    #[test]
    fn in_tcp_mode_it_is_no_slower_than_tcp() {
        let (mut plain, mut tcp) = (cubic(false), cubic(true));
        for window in [&mut plain, &mut tcp] {
            window.adapt(calm(10 * SECOND));
            window.adapt(CongestionInputs {
                is_lossy: true,
                ..calm(10 * SECOND)
            });
            window.adapt(calm(10 * SECOND + 3_000_000));
        }
        assert!(tcp.window() > plain.window());
    }
}
