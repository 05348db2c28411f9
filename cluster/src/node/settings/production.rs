//! The settings that `taranis cluster init-config --production` writes, apart from the section
//! `[encryption]`. The simulator runs them too.

use super::config_dir::CONFIG_DIR;
use crate::node::Members;

/// What differs between the nodes of production clusters.
#[derive(Clone, Copy, Debug)]
pub struct ProductionNode<'a> {
    /// All members of the new cluster.
    pub members: &'a Members,
    /// The directory below which the node keeps its data.
    pub data_dir: &'a str,
    /// The port on which it serves its metrics.
    pub metrics_port: u16,
}

impl ProductionNode<'_> {
    /// Returns the settings file of member `id`. `driver` ends the name of its driver's directory, and
    /// `core` has any further lines of `[process]`.
    pub fn member_settings(&self, id: usize, driver: &str, core: &str) -> String {
        let (data, metrics) = (self.data_dir, self.metrics_port);
        let entries = self.members.to_string().replace('|', "|\\\n    ");
        format!(
            r#"# Member {id} of a Taranis cluster. `taranis node --print-config` explains every setting.
# {CONFIG_DIR} is the directory of this file.

[process]
{core}threading_mode = "AUTO"
metrics_endpoint = "127.0.0.1:{metrics}"

[driver]
dir = "/dev/shm/aeron-{driver}"

[archive]
dir = "{data}/archive"

[output]
# A service's output stream keeps at most this much of the archive's volume.
retention_percent = 20

[cluster]
dir = "{data}/cluster"
member_id = {id}
# Followers elect another leader after this much silence. Raise it on a slow or lossy network.
leader_heartbeat_timeout = "3s"
# A majority that has just started waits this long for the other members. At least twice the above.
startup_canvass_timeout = "20s"
max_sessions = 100
# The responses to a session take three terms of shared memory. One may be an eighth of a term long.
# With this, a client gets them over IPC only if ingress_ipc_allowed is true.
egress_channel = "aeron:udp?term-length=1m"
# A snapshot follows this much log or this much time. The log before the kept ones is deleted.
snapshot_log_length = "4g"
snapshot_interval = "1h"
snapshots_kept = 2
# Each entry is id,ingress,consensus,log,catchup,archive. Once the cluster has changed, only this
# member's own entry must be current.
members = """\
    {entries}"""

[membership]
mode = "roster"
# This member founds the cluster at its first start, once all members run and none has any data.
founder = 0

[admin]
users = "{CONFIG_DIR}/admins"
"#
        )
    }

    /// Returns the settings file of a backup node.
    pub fn backup_settings(&self) -> String {
        let (data, metrics) = (self.data_dir, self.metrics_port);
        let endpoints: Vec<_> = self.members.iter().map(|it| &*it.consensus).collect();
        let endpoints = endpoints.join(",");
        format!(
            r#"# The backup of a Taranis cluster. `taranis backup --print-config` explains every setting.
# {CONFIG_DIR} is the directory of this file.

[process]
threading_mode = "AUTO"
metrics_endpoint = "127.0.0.1:{metrics}"

[driver]
dir = "/dev/shm/aeron-taranis-backup"

[archive]
dir = "{data}/archive"

[output]
retention_percent = 20

[cluster]
dir = "{data}/cluster"

[backup]
consensus_endpoints = "{endpoints}"
# The members answer to this. 0.0.0.0 stands for the address from which this machine reaches them.
endpoint = "0.0.0.0:0"
# The backup looks for a new snapshot this often. The log before the kept ones is deleted.
interval = "1min"
snapshots_kept = 6
"#
        )
    }
}
