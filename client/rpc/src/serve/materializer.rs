//! The gRPC service of the materializer. It passes calls to the role's trait.
use super::admit::{ADMINISTER, OBSERVE};
use super::{Awaited, Front, Needs, Outbound, answer};
use crate::caller::Caller;
use crate::trace::within;
use dfs_wire::v1;
use dfs_wire::v1::materializer_server::Materializer;
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl Materializer for Front {
    type RequestsStream = Outbound<v1::AnswerBatch>;

    async fn requests(
        &self,
        request: Request<Streaming<v1::RequestBatch>>,
    ) -> Result<Response<Self::RequestsStream>, Status> {
        let (call, message) = self.admit(request, Needs::SignedIn, "use files")?;
        let asked = async {
            call.outbound(
                self.materializer()?
                    .requests(&call.caller, call.inbound(message))
                    .await,
            )
        };
        within(call.trace, asked).await
    }

    async fn materializer_status(
        &self,
        request: Request<v1::MaterializerStatusRequest>,
    ) -> Result<Response<v1::MaterializerStatusAnswer>, Status> {
        // `df`, `setrep` and transfers need it.
        let (call, _) = self.admit(request, Needs::SignedIn, "show a materializer")?;
        let materializer = self.materializer();
        let materializer =
            materializer.map_err(|absent| self.not_yet(Awaited::Materializer, absent))?;
        let status = materializer.status().await;
        answer(status.map(|status| shown_to(&call.caller, status)))
    }
}

/// Removes the parts of a status that this caller may not see.
fn shown_to(
    caller: &Caller,
    mut status: v1::MaterializerStatusAnswer,
) -> v1::MaterializerStatusAnswer {
    // The merge has found these names itself, also in directories that are closed to the user.
    if ADMINISTER.check(caller, "show the names of files").is_err() {
        for unmerged in &mut status.unmerged {
            unmerged.paths.clear();
        }
    }
    match OBSERVE.check(caller, "show paths") {
        Ok(()) => status,
        Err(_) => without_paths(status),
    }
}

/// Removes the paths of conversions and merges, because they may be in directories that the user cannot list.
fn without_paths(mut status: v1::MaterializerStatusAnswer) -> v1::MaterializerStatusAnswer {
    for job in status.conversions.iter_mut().chain(&mut status.merges) {
        job.path.clear();
    }
    // Such a user does not see all pins (FOLD-K7).
    status.filling_pins.clear();
    // The damage of an archive may name a file of the tree.
    for archive in status
        .archives
        .iter_mut()
        .filter(|it| !it.damage.is_empty())
    {
        archive.damage = "an administrator can see where".to_owned();
    }
    let streams = status.streams.iter_mut();
    let reasons = streams.flat_map(|it| [&mut it.trouble, &mut it.delay]);
    for reason in reasons.filter(|it| !it.is_empty()) {
        *reason = "an administrator can see why".to_owned();
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Gate;
    use crate::caller::{Proof, Verified};
    use dfs_env::Env;
    use dfs_wire::v1::UserRole;

    #[test]
    fn the_reasons_of_a_stream_are_hidden() {
        let stream = |trouble: &str, delay: &str| v1::StreamReport {
            trouble: trouble.to_owned(),
            delay: delay.to_owned(),
            ..v1::StreamReport::default()
        };
        let status = v1::MaterializerStatusAnswer {
            streams: vec![stream("/closed/f", ""), stream("", "10.0.2.1:9010")],
            ..v1::MaterializerStatusAnswer::default()
        };
        let hidden = "an administrator can see why";
        let expected = [stream(hidden, ""), stream("", hidden)];
        assert_eq!(without_paths(status).streams, expected);
    }

    #[tokio::test]
    async fn only_an_administrator_sees_the_files_that_a_merge_has_left_out() {
        let named = |role: UserRole| {
            let verified = Verified {
                user: v1::User {
                    role: role as i32,
                    ..v1::User::default()
                },
                proof: Proof::Certificate { expires_us: 0 },
                gate: Gate::new(Env::real()),
                lsn: 0,
            };
            let status = v1::MaterializerStatusAnswer {
                unmerged: vec![v1::UnmergedExtents {
                    paths: vec!["/closed/f".into()],
                    ..v1::UnmergedExtents::default()
                }],
                ..v1::MaterializerStatusAnswer::default()
            };
            let shown = shown_to(&Caller::of_user(verified, None), status);
            shown.unmerged[0].paths.len()
        };
        let roles = [
            UserRole::None,
            UserRole::Observe,
            UserRole::Operate,
            UserRole::Administer,
        ];
        assert_eq!(roles.map(named), [0, 0, 0, 1]);
    }
}
