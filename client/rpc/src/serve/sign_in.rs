//! The gRPC service that tells a caller who it is for this process.
use super::{Front, Needs};
use crate::caller::{Proof, Verified};
use dfs_wire::v1;
use dfs_wire::v1::sign_in_server::SignIn;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl SignIn for Front {
    async fn identify_caller(
        &self,
        request: Request<v1::IdentifyRequest>,
    ) -> Result<Response<v1::Identified>, Status> {
        let (call, _) = self.admit(request, Needs::SignedIn, "show the user")?;
        let user = call.caller.verified().map(identified);
        Ok(Response::new(user.unwrap_or_default()))
    }
}

fn identified(verified: &Verified) -> v1::Identified {
    let (access, user) = (verified.gate.access(), &verified.user);
    let group = |gid: &u32| match access.group(*gid) {
        Some(group) => group.name.clone(),
        None => gid.to_string(),
    };
    v1::Identified {
        name: user.name.clone(),
        uid: user.uid,
        groups: user.gids.iter().map(group).collect(),
        role: user.role,
        proof: match &verified.proof {
            Proof::Certificate { .. } => "certificate".to_owned(),
            Proof::AccessKey { id } => format!("access key {id}"),
            Proof::Token { id, .. } => format!("token {id}"),
            Proof::Issuer { url, .. } => format!("token of {url}"),
        },
    }
}
