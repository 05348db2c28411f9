//! Finds the members and the backups whose trust files lack the newest revocations.

use super::ClusterStatus;

impl ClusterStatus {
    /// Also compares with a trust file that revokes this number of keys.
    #[cfg(feature = "cli")]
    pub(crate) const fn with_own_revocations(mut self, count: i64) -> Self {
        self.own_revocations = count;
        self
    }

    /// Returns a name for each node that has answered, and the number of its revocations.
    fn revocations(&self) -> impl Iterator<Item = (String, i64)> {
        let members = self.members.iter();
        let members = members.filter_map(|it| Some((format!("member {}", it.id), it.revocations?)));
        let backups = self.backups.revocations();
        members.chain(backups.map(|(host, count)| (format!("the backup on {host}"), count)))
    }

    pub(super) fn newest_revocations(&self) -> i64 {
        let counts = self.revocations().map(|(_, count)| count);
        counts.fold(self.own_revocations, i64::max)
    }

    /// Returns a line for each node that still admits a revoked key.
    pub(super) fn missing_revocations(&self) -> String {
        let newest = self.newest_revocations();
        let lacking = self.revocations().filter(|(_, count)| *count < newest);
        let line = |(node, count)| {
            format!(
                "warning: {node} has {count} of {newest} revocations; install its newest trust file\n"
            )
        };
        lacking.map(line).collect()
    }
}
