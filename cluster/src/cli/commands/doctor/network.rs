//! The checks of the kernel's network I/O: the limits of socket buffers, and `io_uring`.

use taranis_runtime::io::{BackendChoice, Backends};
use taranis_transport::uri::keys;

use super::{Finding, Host, Status, channel_size};
use crate::{
    admin::output::bytes,
    node::{NodeSettings, low_latency::low_latency_buffer_length},
};

pub(super) fn socket_buffers(host: &Host, settings: &NodeSettings) -> Finding {
    let driver = &settings.driver;
    let wanted = [
        ("rmem_max", driver.receive_buffer().0, keys::SO_RCVBUF),
        ("wmem_max", driver.send_buffer().0, keys::SO_SNDBUF),
    ];
    let (mut found, mut changes) = (Vec::new(), Vec::new());
    for (name, default, key) in wanted {
        let profile = low_latency_buffer_length(settings).unwrap_or(0);
        let wanted = default.max(profile).max(channel_size(settings, key));
        let limit = host.read(&format!("proc/sys/net/core/{name}"));
        let Some(limit) = limit.and_then(|text| text.parse::<u64>().ok()) else {
            return Status::Unknown.because(
                format!("net.core.{name} is not visible, as in some containers"),
                "Run this command on the host itself.",
            );
        };
        found.push(format!("{name} is {}", bytes(limit)));
        if limit < wanted {
            found.push(format!("but the settings ask for {}", bytes(wanted)));
            changes.push(format!("net.core.{name}={wanted}"));
        }
    }
    if changes.is_empty() {
        return Finding::ok(format!("{}, enough for the settings", found.join(", ")));
    }
    let advice = format!("Run: sysctl -w {}", changes.join(" "));
    Status::Warn.because(found.join(", "), advice)
}

/// Creates a ring as a node does.
pub(super) fn io_uring(settings: &NodeSettings) -> Finding {
    let allow = "Use Linux 6.1 or later with kernel.io_uring_disabled=0, and allow the io_uring \
                 system calls in a container's seccomp profile";
    match (Backends::choose(BackendChoice::Ring), settings.process.io.0) {
        (_, BackendChoice::Plain) => Finding::ok("not needed, because process.io is plain"),
        (Ok(_), _) => Finding::ok("available"),
        (Err(refusal), BackendChoice::Auto) => Status::Warn.because(
            refusal.to_string(),
            format!("{allow}. Until then, a node uses plain system calls."),
        ),
        (Err(refusal), BackendChoice::Ring) => Status::Fail.because(
            refusal.to_string(),
            format!("{allow}, or set process.io=auto."),
        ),
    }
}

#[cfg(test)]
mod tests {
    use crate::node::Flag;

    use super::*;

    #[test]
    fn limits_are_compared_with_the_driver_and_the_channels() {
        let (host, _root) = Host::with(&[
            ("proc/sys/net/core/rmem_max", "212992"),
            ("proc/sys/net/core/wmem_max", "212992"),
        ]);
        let advice = |flags: &[&str]| {
            let flags: Vec<_> = flags.iter().map(|it| Flag::parse(it).unwrap()).collect();
            socket_buffers(&host, &NodeSettings::load(&[], |_| None, &flags).unwrap()).advice
        };
        assert_eq!(advice(&[]), None);
        let large = [
            "driver.socket_so_sndbuf=1m",
            "cluster.members=0,a:1,a:2,a:3,a:0,a:5",
            "cluster.log_channel=aeron:udp?so-rcvbuf=2m",
        ];
        assert_eq!(
            advice(&large).unwrap(),
            "Run: sysctl -w net.core.rmem_max=2097152 net.core.wmem_max=1048576"
        );
    }
}
