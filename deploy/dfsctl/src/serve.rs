//! `dfsctl serve`: runs roles of a cluster in this process, from one configuration.
use crate::allocator;
use crate::config::{Set, loaded, sources};
use crate::system::{self, End, Signals};
use dfs_cli::options::local_path;
use dfs_cli::{Call, Outcome};
use dfs_env::{given, hex};
use dfs_node::config::load::{Flag, Sources};
use dfs_node::config::{JoinToken, NodeConfig, RoleName};
use std::path::PathBuf;
use std::sync::OnceLock;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The process runs until SIGTERM or Ctrl-C, and then stops within 5 s. kill -9 is \
        safe, too. Log lines are written to standard error as JSON.

A value from --set has priority over the environment (DFS_UNITS, DFS_RETENTION__SECONDS), then the file, \
        then the default. dfsctl config view --defaults explains all keys.

Examples:
  dfsctl serve --config node.toml                      all roles of the configuration
  dfsctl serve sequencer --config node.toml --set listen=127.0.0.1:9101
  dfsctl serve unit materializer --config node.toml"
)]
pub(crate) struct Args {
    /// Roles to run: sequencer, unit, materializer; default: those of the configuration
    #[arg(value_name = "ROLE")]
    roles: Vec<RoleName>,
    /// Configuration file (TOML)
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    config: PathBuf,
    /// Override a key of the configuration: --set units=3 --set retention.seconds=86400
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<Set>,
    /// The join token of a new process, from dfsctl node add; default: DFS_JOIN_TOKEN, or the file in tls.token_file
    #[arg(long, value_name = "TOKEN")]
    token: Option<JoinToken>,
    /// The configuration is needed before the command runs, to choose the number of threads.
    #[arg(skip)]
    read: OnceLock<Box<Outcome<NodeConfig>>>,
}

impl Args {
    /// Returns whether the process runs this role and no other.
    pub(crate) fn is_only(&self, role: RoleName) -> bool {
        let Ok(config) = self.configuration() else {
            return false; // the command reports the mistake
        };
        config.roles == [role]
    }

    /// Reads the configuration at the first call.
    fn configuration(&self) -> &Outcome<NodeConfig> {
        let read = || Box::new(loaded(&self.sources()).map(|loaded| loaded.config));
        self.read.get_or_init(read)
    }

    fn sources(&self) -> Sources {
        let mut sources = sources(Some(&self.config), &self.set);
        if !self.roles.is_empty() {
            let names: Vec<&str> = self.roles.iter().map(|role| role.as_str()).collect();
            sources.flags.push(Flag {
                typed: format!("serve {}", names.join(" ")),
                key: "roles".into(),
                value: names.join(","),
            });
        }
        sources
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome<End> {
    let mut config = args.configuration().clone()?;
    let variable = given::text_variable("DFS_JOIN_TOKEN").map(JoinToken::from);
    config.tls.token = args.token.clone().or(variable);
    let roles: Vec<&str> = config.roles.iter().map(|role| role.as_str()).collect();
    let roles = roles.join(", ");
    if call.options.dry_run {
        let dir = config.dir.display();
        call.messages.note(&format!("would serve {roles} in {dir}"));
        return Ok(End::Done);
    }
    if args.is_only(RoleName::Materializer) {
        allocator::avoid_huge_pages();
    }
    let mut signals = Signals::catch()?;
    let node = match system::start(call, config, &mut signals).await? {
        Ok(node) => node,
        Err(end) => return Ok(end),
    };
    let serving = &node.roles();
    let (address, cluster) = (node.address(), hex::encode(&serving.cluster_id));
    let node_id = serving.owner.node_id;
    tracing::info!(%address, cluster, node_id, "serving {roles}");
    if let Some(address) = node.metrics_address() {
        tracing::info!("metrics on http://{address}/metrics");
    }
    system::serve(node, &mut signals).await
}
