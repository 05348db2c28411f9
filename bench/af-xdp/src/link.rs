//! A veth pair between two new network namespaces. They have no names, so the kernel removes them
//! and the pair when this process no longer uses them.

use std::{
    ffi::CStr,
    fs::File,
    io,
    net::Ipv4Addr,
    os::fd::AsRawFd,
    process::{self, Command},
    thread,
    time::{Duration, Instant},
};

use crate::{TIMEOUT, checked};

/// The UDP port of both ends.
pub(crate) const PORT: u16 = 40_123;
/// The name of the device in each namespace.
pub(crate) const DEVICE: &CStr = c"floor";

#[derive(Clone, Copy)]
pub(crate) enum End {
    Near = 0,
    Far = 1,
}

impl End {
    pub(crate) fn other(self) -> Self {
        match self {
            Self::Near => Self::Far,
            Self::Far => Self::Near,
        }
    }

    pub(crate) fn ip(self) -> Ipv4Addr {
        Ipv4Addr::new(192, 0, 2, 1 + self as u8)
    }

    pub(crate) fn mac(self) -> [u8; 6] {
        [2, 0, 0, 0, 0, 1 + self as u8]
    }

    fn mac_text(self) -> String {
        self.mac().map(|byte| format!("{byte:02x}")).join(":")
    }
}

pub(crate) struct Link {
    namespaces: [File; 2],
}

impl Link {
    pub(crate) fn create() -> io::Result<Self> {
        let namespace = || {
            on_new_thread(|| {
                // SAFETY: the call takes only flags, and affects only this thread.
                let unshared = unsafe { libc::unshare(libc::CLONE_NEWNET) };
                checked("a new network namespace, which needs root", unshared)?;
                File::open("/proc/thread-self/ns/net")
            })
        };
        let link = Self {
            namespaces: [namespace()?, namespace()?],
        };
        let (device, far) = (
            DEVICE.to_string_lossy(),
            &link.namespaces[End::Far as usize],
        );
        let far = format!("/proc/{}/fd/{}", process::id(), far.as_raw_fd());
        let add = format!("link add {device} type veth peer name {device} netns {far}");
        link.ip(End::Near, &add)?;
        for end in [End::Near, End::Far] {
            let (mac, ip) = (end.mac_text(), end.ip());
            link.ip(end, &format!("link set {device} address {mac} up"))?;
            link.ip(end, &format!("address add {ip}/24 dev {device}"))?;
        }
        Ok(link)
    }

    /// Waits until both devices pass frames, which the kernel arranges in the background.
    pub(crate) fn wait_until_up(&self) -> io::Result<()> {
        let (start, show) = (Instant::now(), "link show type veth");
        for end in [End::Near, End::Far] {
            while !self.ip(end, show)?.contains("state UP") {
                if start.elapsed() > TIMEOUT {
                    return Err(io::Error::other("the veth pair did not come up"));
                }
                thread::sleep(Duration::from_millis(10));
            }
        }
        Ok(())
    }

    /// Runs `work` in the namespace of `end`. Sockets that it opens stay in that namespace.
    pub(crate) fn inside<T: Send>(
        &self,
        end: End,
        work: impl FnOnce() -> io::Result<T> + Send,
    ) -> io::Result<T> {
        let namespace = self.namespaces[end as usize].as_raw_fd();
        on_new_thread(|| {
            // SAFETY: the descriptor is open, and the call affects only this thread.
            checked("setns", unsafe {
                libc::setns(namespace, libc::CLONE_NEWNET)
            })?;
            work()
        })
    }

    /// Runs the `ip` command in the namespace of `end`, and returns its output.
    fn ip(&self, end: End, arguments: &str) -> io::Result<String> {
        let output = self.inside(end, || {
            Command::new("ip").args(arguments.split(' ')).output()
        });
        let problem = match output {
            Ok(output) if output.status.success() => {
                return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
            }
            Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) => error.to_string(),
        };
        Err(io::Error::other(format!("ip {arguments}: {problem}")))
    }
}

fn on_new_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| scope.spawn(work).join().expect("the work does not panic"))
}
