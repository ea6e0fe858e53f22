//! Removes members from the consumer groups of an embedded cluster.

use klar_client::{AdminClient, ClientError, GroupChange};
use klar_inspect::GroupMember;
use klar_runtime::administration_client_ids::GROUPS;

use super::ClusterError;
use crate::Cluster;
use crate::job::JobContext;

impl Cluster {
    /// Removes members from their group now, as the expiry of their sessions would. They may use either protocol, and
    /// may be static. A member or group that is already gone is no error. A member that is alive will join again.
    ///
    /// # Errors
    /// The group has no coordinator within the time limit.
    #[doc(hidden)]
    pub fn remove_group_members(
        &self,
        group: &str,
        members: &[GroupMember],
    ) -> Result<(), ClusterError> {
        if members.is_empty() {
            return Ok(());
        }
        let ids = members.iter().map(|member| member.id.clone());
        let change = GroupChange::RemoveMembers(ids.collect());
        let remove = async |context: &JobContext| {
            let mut driver = context.driver().await?;
            let mut admin = AdminClient::new(driver.client_config(GROUPS));
            loop {
                admin.change_group(driver.now(), group.to_owned(), change.clone());
                let (_, result) = driver
                    .drive_until(&mut admin, AdminClient::poll_answer)
                    .await;
                // The admin client's own timeout may be shorter than the cluster's time limit.
                if !matches!(result, Err(ClientError::TimedOut { .. })) {
                    return result.map(drop).map_err(|error| error.to_failure());
                }
            }
        };
        let action = format!("remove members from group {group}");
        self.run_job(self.deadline(), &action, remove)
    }
}
