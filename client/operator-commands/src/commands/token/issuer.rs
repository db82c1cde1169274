//! `dfsctl token issuer`: adds, lists and removes the issuers of OpenID Connect whose tokens are accepted.
use crate::commands::access::{self, Report};
use clap::Subcommand;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::output::{Column, Item};
use dfs_wire::v1;
use dfs_wire::v1::access_change::Change;
use serde_json::json;

/// The claim that has the name of the user, unless another one is chosen.
const NAME_CLAIM: &str = "sub";

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Accept the tokens of an issuer, or replace all its settings
    ///
    /// The issuer can then sign in as every user of the cluster, also as an administrator. Users must be added to the
    /// cluster first.
    #[command(after_help = "Examples:
  dfsctl token issuer add https://login.example.com --audience dfs --name-claim email")]
    Add {
        /// The claim `iss` of its tokens
        #[arg(value_name = "URL")]
        url: String,
        /// The claim `aud` that tokens must have
        #[arg(long, value_name = "AUDIENCE")]
        audience: String,
        /// The claim that has the name of the user
        #[arg(long, value_name = "CLAIM", default_value = NAME_CLAIM)]
        name_claim: String,
    },
    /// List the issuers
    #[command(after_help = "Examples:\n  dfsctl token issuer list")]
    List,
    /// Refuse all tokens of an issuer
    #[command(after_help = "Examples:\n  dfsctl token issuer remove https://login.example.com")]
    Remove {
        /// The URL from dfsctl token issuer list
        #[arg(value_name = "URL")]
        url: String,
    },
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Add {
            url,
            audience,
            name_claim,
        } => {
            let before = Box::pin(present_claim(call, &url)).await?;
            let replaced = before.filter(|it| *it != name_claim);
            let add = Change::AddIssuer(v1::Issuer {
                url: url.clone(),
                audience,
                name_claim,
            });
            report("added", &url).after(call, add).await?;
            if let Some(claim) = replaced {
                call.messages.warning(&format!(
                    "warning: this replaces the name claim {claim:?}, so tokens may belong to other users\n  \
                     do: to keep that claim, repeat the command with it as --name-claim"
                ));
            }
            Ok(())
        }
        Args::List => list(call).await,
        Args::Remove { url } => {
            let remove = Change::RemoveIssuer(url.clone());
            report("removed", &url).after(call, remove).await
        }
    }
}

async fn present_claim(call: &Call, url: &str) -> Outcome<Option<String>> {
    let seen = access::read(call).await?;
    let known = seen.value.table().issuers.iter().find(|it| it.url == url);
    Ok(known.map(|it| claim_of(it).to_owned()))
}

fn claim_of(issuer: &v1::Issuer) -> &str {
    match issuer.name_claim.as_str() {
        "" => NAME_CLAIM,
        claim => claim,
    }
}

fn report<'a>(did: &str, url: &'a str) -> Report<'a> {
    Report {
        kind: "IssuerChanged",
        name: url,
        did: format!("{did} the issuer {url}"),
        fields: json!({ "url": url, "change": did }),
    }
}

async fn list(call: &Call) -> Outcome {
    let seen = access::read(call).await?;
    let columns = ["URL", "AUDIENCE", "NAME CLAIM"].map(Column::text);
    let mut list = call.output.list("IssuerList", columns.to_vec());
    for issuer in &seen.value.table().issuers {
        let claim = claim_of(issuer);
        let item = Item {
            json: json!({ "url": issuer.url, "audience": issuer.audience, "name_claim": claim }),
            name: issuer.url.clone().into_bytes(),
            cells: vec![issuer.url.clone(), issuer.audience.clone(), claim.into()],
        };
        list.push(seen.lsn, item)?;
    }
    list.end(seen.lsn, false)
}
