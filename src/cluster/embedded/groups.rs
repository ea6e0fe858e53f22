//! Removes members from the consumer groups and share groups of an embedded cluster.

use std::time::Duration;

use klar_client::{AdminClient, ClientError, GroupChange};
use klar_model::GroupMember;
use klar_protocol::ErrorCode;
use klar_runtime::administration_client_ids::GROUPS;

use super::ClusterError;
use crate::Cluster;
use crate::clients::admin::connection::CallTimeout;
use crate::jobs::JobContext;

/// How long a share group's coordinator gets to load or to move before it is asked again.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// A coordinator that has not responded by then may have been replaced.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

impl Cluster {
    /// Removes members from their group now, as the expiry of their sessions would. They may use either protocol, and
    /// may be static. A member or group that is already gone is no error. A member that is alive will join again.
    ///
    /// # Errors
    /// The group has no coordinator within the time limit.
    pub fn remove_group_members(
        &self,
        group: &str,
        members: &[GroupMember],
    ) -> Result<(), ClusterError> {
        if members.is_empty() {
            return Ok(());
        }
        let ids = members.iter().map(|member| member.id.clone());
        let change = GroupChange::RemoveIfPresent(ids.collect());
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

    /// Like [`Cluster::remove_group_members`], for a share group. No admin API does that, so this leaves in the member's
    /// name. Its records stay locked.
    ///
    /// # Errors
    /// The group has no coordinator within the time limit.
    pub fn remove_share_member(&self, group: &str, member: &str) -> Result<(), ClusterError> {
        let remove = async |context: &JobContext| {
            let timeout = CallTimeout {
                duration: LEAVE_TIMEOUT,
                shared_since: None,
                hint: "the coordinator does not respond",
            };
            let mut connection = context.admin_connection(GROUPS, timeout).await?;
            loop {
                let snapshot = context.snapshot().await?;
                let Some(found) = snapshot.share_group(group) else {
                    return Ok(());
                };
                if let Some(coordinator) = found.coordinator.filter(|_| !found.orphaned) {
                    match connection
                        .leave_share_group(coordinator, group, member)
                        .await
                    {
                        Ok(code) if ErrorCode::from_code_or_unknown(code).retriable() => {}
                        // The other errors say that the member or its group is gone.
                        Ok(_) => return Ok(()),
                        Err(ClientError::TimedOut { .. }) => {}
                        Err(error) => return Err(error.to_failure()),
                    }
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        let action = format!("remove a member from share group {group}");
        self.run_job(self.deadline(), &action, remove)
    }
}
