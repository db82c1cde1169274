//! Asks all members about their certificates.
use crate::doctor::certificates::RESTORE_CA_KEY;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::roles::Connector;
use dfs_rpc::tls::RemoteCertificates;
use dfs_wire::roles::RoleName;
use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;

pub(in crate::commands) struct Members {
    pub(in crate::commands) status: v1::SequencerStatusAnswer,
    /// In the order of their numbers.
    pub(in crate::commands) answered: Vec<Member>,
    pub(in crate::commands) silent: Vec<Silent>,
}

pub(in crate::commands) struct Member {
    pub(in crate::commands) name: String,
    pub(in crate::commands) address: String,
    pub(in crate::commands) is_sequencer: bool,
    pub(in crate::commands) service: RemoteCertificates,
    pub(in crate::commands) state: v1::CertificateState,
}

pub(in crate::commands) struct Silent {
    pub(in crate::commands) name: String,
    pub(in crate::commands) refusal: Refusal,
}

fn name(member: &v1::Member) -> String {
    format!("node/{}", member.node_id)
}

async fn ask(connector: &NodeConnector, member: &v1::Member) -> Result<Member, Refusal> {
    let service = connector.certificates(&member.address).await?;
    Ok(Member {
        name: name(member),
        address: member.address.clone(),
        is_sequencer: member.runs(RoleName::Sequencer),
        state: service.state().await?,
        service,
    })
}

impl Members {
    /// For the dry run of a change of users or of the mode.
    pub(super) fn warn_if_mirror(&self, call: &Call) {
        if self.status.members.as_ref().is_some_and(|it| it.is_mirror) {
            call.warn_of_mirror("the cluster");
        }
    }

    pub(in crate::commands) async fn of(call: &Call) -> Outcome<Members> {
        let connector = call.connections.connector().await?;
        Members::behind(&connector).await
    }

    pub(in crate::commands) async fn behind(connector: &NodeConnector) -> Outcome<Members> {
        let status = connector.sequencer().await?.status().await?;
        let all = status.members.clone().unwrap_or_default();
        let mut listed = Vec::from_iter(
            all.expected_with(&status.voter_addresses)
                .into_iter()
                .cloned(),
        );
        listed.retain(|member| !member.roles.is_empty());
        listed.sort_by_key(|member| member.node_id);
        let answers = join_all(listed.iter().map(|member| ask(connector, member))).await;
        let (mut answered, mut silent) = (Vec::new(), Vec::new());
        for (member, answer) in listed.iter().zip(answers) {
            match answer {
                Ok(member) => answered.push(member),
                Err(refusal) if refusal.code() == Code::Denied => return Err(refusal.into()),
                Err(refusal) => silent.push(Silent {
                    name: name(member),
                    refusal,
                }),
            }
        }
        Ok(Members {
            status,
            answered,
            silent,
        })
    }

    /// `what` says what cannot be done otherwise.
    pub(super) fn all_answer(&self, what: &str) -> Outcome {
        let Some(Silent { name, refusal }) = self.silent.first() else {
            return Ok(());
        };
        let why = format!("{name} does not answer about its certificate: {refusal}");
        let advice = "Start it with this build (and with a join token, if the others have certificates), or remove it: \
             dfsctl node list shows its roles";
        Err(Failure::new(Exit::State, what, why, advice))
    }

    /// Returns the answer of the member with the newest table of users.
    pub(in crate::commands) fn newest(&self) -> Outcome<&v1::CertificateState> {
        const WHAT: &str = "cannot read the state of security";
        let states = self.answered.iter().map(|member| &member.state);
        match states.max_by_key(|state| state.access_lsn) {
            Some(state) => Ok(state),
            None => {
                self.all_answer(WHAT)?;
                let why = "no member has registered yet";
                Err(Failure::new(Exit::Unavailable, WHAT, why, "Try again"))
            }
        }
    }

    /// Returns a member that has the key of the CA.
    pub(in crate::commands) fn issuer(&self, what: &str) -> Outcome<&Member> {
        if let Some(issuer) = self.answered.iter().find(|it| it.state.has_ca_key) {
            return Ok(issuer);
        }
        self.all_answer(what)?;
        let has_ca = self.answered.iter().any(|it| !it.state.ca.is_empty());
        let (why, advice) = match self.answered.iter().any(|it| it.state.is_external) {
            false if has_ca => ("no member has the key of the cluster's CA", RESTORE_CA_KEY),
            true => (
                "the cluster uses an external CA",
                "Get a certificate from that CA",
            ),
            false => (
                "no member has the key of a CA",
                "Without TLS, users and new processes need nothing. To create the CA: dfsctl security on",
            ),
        };
        Err(Failure::new(Exit::State, what, why, advice))
    }
}
