//! The gRPC service that returns the audit stream of this process. It is the same whichever roles run here.
use super::admit::Needs;
use super::{Front, answer};
use crate::audit::read_page;
use dfs_wire::v1;
use dfs_wire::v1::audit_server::Audit;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Audit for Front {
    async fn read_audit(
        &self,
        request: Request<v1::AuditRequest>,
    ) -> Result<Response<v1::AuditPage>, Status> {
        let needs = Needs::Role(v1::UserRole::Administer);
        let (_, asked) = self.admit(request, needs, "read the audit stream")?;
        let gate = self.roles.read().gate.clone();
        match gate {
            Some(gate) => answer(read_page(&gate, &asked).await),
            None => Ok(Response::new(v1::AuditPage::default())),
        }
    }
}
