//! Resolves the addresses that users type: to a cluster, a path in it, and a moment.
use crate::address::{self, Address};
use crate::call::Call;
use crate::connections::profile;
use crate::connections::remote::{Cluster, MAIN_TREE_NAME};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome, Unusable};
use crate::moment::Moment;
use crate::place::{ResolvedAddress, lsn_at};
use dfs_fs::{Code, Fs};
use std::ffi::OsStr;
use std::path::PathBuf;

impl Call {
    /// Resolves an address to read, with its moment if it has one.
    pub async fn place(&self, argument: impl AsRef<OsStr>) -> Outcome<ResolvedAddress> {
        let argument = argument.as_ref();
        let place = self.place_unresolved(argument).await?;
        let typed = &place.typed;
        let moment = typed.moment.or(self.options.at).unwrap_or(Moment::Head);
        let when = lsn_at(&place.fs, moment, typed).await?;
        self.messages.add_moment(moment, when);
        let without_moment = typed.moment.map(|_| address::with_literal_at(argument));
        self.messages.set_without_moment(without_moment);
        Ok(ResolvedAddress { when, ..place })
    }

    /// Does the same, but the first read resolves the moment. [`Call::place`] explains the errors of that read.
    pub async fn place_unresolved(&self, argument: impl AsRef<OsStr>) -> Outcome<ResolvedAddress> {
        let typed = parse(argument.as_ref())?;
        self.messages.set_without_moment(None);
        let (profile, branch) = self.prefixes_of(&typed)?;
        let mut at = dfs_fs::Address::new(&typed.path)?;
        let moment = typed.moment.or(self.options.at).unwrap_or(Moment::Head);
        let cluster = self.connections.for_address(profile.as_deref()).await;
        let cluster = cluster.inspect_err(|_| self.note_no_profile(&typed, branch))?;
        Box::pin(cluster.refuse_future_of_source(moment)).await?;
        let fs = cluster.fs;
        let profile = self.connections.named(profile.as_deref())?;
        if let Some(name) = branch {
            let tree = Box::pin(tree_of(&fs, &typed, name)).await?;
            at = dfs_fs::Address::in_tree(tree, &typed.path)?;
        }
        self.messages.add_branch(branch);
        let when = moment.when(&fs).await?;
        let fs = fs.with_if_lsn(self.options.if_lsn);
        let fs = self.output.operations.join(&fs, profile.as_deref());
        Ok(ResolvedAddress {
            fs: fs.with_dry_run(self.options.dry_run),
            at,
            when,
            typed,
            profile,
        })
    }

    /// Resolves an address to write to.
    pub async fn target(&self, argument: impl AsRef<OsStr>) -> Outcome<ResolvedAddress> {
        Ok(self.present(argument).await?.up_to_date())
    }

    /// Resolves an address, but refuses every moment, because the past cannot change, and `/a@5` may be meant as a name.
    pub async fn present(&self, argument: impl AsRef<OsStr>) -> Outcome<ResolvedAddress> {
        let argument = argument.as_ref();
        let typed = parse(argument)?;
        let what = || format!("cannot change {typed}");
        if let Some(moment) = typed.moment {
            let why = format!("@{moment} is a moment, and only the present can be changed");
            let advice = "Omit the moment; if the @ is part of the name, write @@";
            return Err(Failure::usage(what(), why, advice));
        }
        self.options.check_present(what)?;
        self.place(argument).await
    }

    /// Says that `--at` has no effect, for commands that only know the present. It is not refused, because it may be
    /// meant for the other commands of a list.
    pub fn note_present_only(&self) {
        if self.options.asks_for_past() {
            self.messages
                .note("--at has no effect: this command only knows the present");
        }
    }

    /// For a dry run that sends no change, and so is not refused by a mirror.
    pub async fn warn_if_mirror(&self, fs: &Fs) {
        if fs.is_known_mirror().await {
            self.warn_of_mirror("the cluster");
        }
    }

    /// Does the same for one of many changes, without asking its cluster.
    pub fn warn_if_in_mirror(&self, place: &ResolvedAddress) {
        if place.fs.was_mirror() {
            self.warn_of_mirror("the cluster");
        }
    }

    /// Prints the warning of [`Call::warn_if_mirror`] once. `cluster` is its subject, such as `the other cluster`.
    pub fn warn_of_mirror(&self, cluster: &str) {
        let warning = format!(
            "warning: without --dry-run, {cluster} refuses this command, because it is a mirror"
        );
        if self.messages.is_first_time(&warning) {
            self.messages.warning(&warning);
        }
    }

    /// Returns the cluster of an address, without reading the address.
    pub async fn cluster_with(&self, argument: &OsStr) -> Outcome<Cluster> {
        let typed = parse(argument)?;
        let (profile, branch) = self.prefixes_of(&typed)?;
        let cluster = self.connections.for_address(profile.as_deref()).await;
        cluster.inspect_err(|_| self.note_no_profile(&typed, branch))
    }

    /// Gives the connector of an address the key or token that its profile has now, if that belongs to this user.
    pub async fn sign_in_again(
        &self,
        argument: &OsStr,
        user: &str,
        connector: &dfs_rpc::connector::NodeConnector,
    ) -> Outcome {
        let (name, _) = self.prefixes_of(&parse(argument)?)?;
        let profile = self.connections.profile(name.as_deref())?;
        let trial = crate::remote::connector(&self.env, &profile)?;
        if let Some(credentials) = profile.credentials()?
            && trial.identified().await?.name == user
        {
            connector.sign_in(credentials);
        }
        Ok(())
    }

    /// Returns the local files that [`Call::cluster_with`] looks for. They need not exist.
    pub fn files_for(&self, argument: &OsStr) -> Outcome<Vec<PathBuf>> {
        let typed = parse(argument)?;
        let (name, _) = self.prefixes_of(&typed)?;
        let mut files = self.connections.tls_files_of(name.as_deref())?;
        if self.options.sequencers.is_empty() || !typed.prefixes.is_empty() {
            files.extend(profile::path().ok());
        }
        Ok(files)
    }

    /// Returns the address of the root of a branch in the cluster in use. It names the profile, because a single prefix may
    /// mean a profile. `None`: the cluster has no profile, and the name of the branch is that of a profile.
    pub fn root_of_branch(&self, name: &str) -> Outcome<Option<Address>> {
        let in_use = self.connections.named(self.connections.profile_in_use())?;
        if in_use.is_none() && profile::exists(name)? {
            return Ok(None);
        }
        Ok(Some(Address {
            prefixes: in_use.into_iter().chain([name.to_owned()]).collect(),
            ..Address::default()
        }))
    }

    /// A mistyped profile leads to the cluster in use. Its failure must not seem to be that of the intended one.
    fn note_no_profile(&self, typed: &Address, branch: Option<&str>) {
        if let Some(name) = branch.filter(|_| typed.prefixes.len() == 1) {
            let note = format!(
                "there is no profile `{name}`, so the cluster in use was asked for a branch of this name"
            );
            if self.messages.is_first_time(&note) {
                self.messages.note(&note);
            }
        }
    }

    /// Returns the profile that the prefixes of an address name, or that of the command, and the branch that they name. A
    /// single prefix is the profile of that name if there is one.
    fn prefixes_of<'a>(&self, typed: &'a Address) -> Outcome<(Option<String>, Option<&'a str>)> {
        let default = self.connections.profile_in_use();
        let exists =
            |name: &str| profile::exists(name).map_err(|it| it.due_to(Unusable::ProfileFile));
        let (profile, tree) = match typed.prefixes.as_slice() {
            [] => (default, None),
            [name] if name != MAIN_TREE_NAME && exists(name)? => (Some(name.as_str()), None),
            [tree] => (default, Some(tree.as_str())),
            [profile, tree, ..] => (Some(profile.as_str()), Some(tree.as_str())),
        };
        let branch = tree.filter(|tree| *tree != MAIN_TREE_NAME);
        Ok((profile.map(str::to_owned), branch))
    }
}

/// Returns the tree of the branch that an address names.
async fn tree_of(fs: &Fs, typed: &Address, name: &str) -> Outcome<u64> {
    let refusal = match fs.branch(name).await {
        Ok(branch) => return Ok(branch.tree),
        Err(refusal) => refusal,
    };
    // An older build has no branches, and no branch has an invalid name.
    let is_missing = matches!(
        refusal.code(),
        Code::NotFound | Code::Mismatch | Code::Invalid
    );
    if !is_missing {
        return Err(refusal.into());
    }
    let failure = if typed.prefixes.len() > 1 {
        Failure::from(refusal)
    } else {
        let what = format!("no profile or branch `{name}`");
        let why = "the name before the `:` of an address is one of these";
        let advice = "dfsctl profile list and dfsctl branch list show them";
        Failure::new(Exit::NotFound, what, why, advice)
    };
    Err(failure.due_to(Unusable::Branch(typed.prefixes.clone())))
}

fn parse(argument: &OsStr) -> Outcome<Address> {
    Address::parse(argument).map_err(|bad| Failure::address(argument, bad))
}
