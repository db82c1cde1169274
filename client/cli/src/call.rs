//! An invocation of dfsctl: one part for each of its jobs.
use crate::connections::Connections;
use crate::connections::cause::Diagnose;
use crate::exit::{Exit, WorstExit};
use crate::failure::{Failure, Outcome};
use crate::messages::Messages;
use crate::options::GlobalOptions;
use crate::output::{Gathering, Output};
use crate::owner::KnownNames;
use crate::pins::KnownStreams;
use crate::undo::Undoing;
use dfs_env::Env;
use std::io::Write;
use std::sync::Arc;

/// The context that every command gets.
pub struct Call {
    pub env: Env,
    pub options: Arc<GlobalOptions>,
    /// Identifies this invocation in errors, JSON, logs and traces. It is a W3C trace id.
    pub request_id: String,
    pub trace_id: u128,
    /// The clusters that the command uses.
    pub connections: Connections,
    /// Standard output.
    pub output: Output,
    /// Standard error.
    pub messages: Messages,
    pub exit: WorstExit,
    pub undoing: Undoing,
    pub(crate) known_names: KnownNames,
    pub(crate) known_streams: KnownStreams,
    /// The lines of the batch are read from standard input, so commands cannot read it.
    stdin_taken: bool,
}

impl Call {
    pub fn new(
        env: Env,
        options: GlobalOptions,
        sink: Box<dyn Write + Send>,
        diagnose: Diagnose,
    ) -> Call {
        let options = Arc::new(options);
        let trace_id = env.random_u128().max(1);
        let request_id = format!("{trace_id:032x}");
        let output = Output::new(options.output, options.quiet, &request_id, sink);
        Call {
            connections: Connections::new(env.clone(), options.clone(), diagnose),
            output: output.null(options.null),
            messages: Messages::new(&request_id, &options),
            exit: WorstExit::default(),
            undoing: Undoing::new(&options),
            known_names: KnownNames::default(),
            known_streams: KnownStreams::default(),
            env,
            options,
            request_id,
            trace_id,
            stdin_taken: false,
        }
    }

    /// Makes the call for one line of a batch. It has its own output, and uses the same connections. `heading` is
    /// printed before its first failure.
    pub fn part(
        &self,
        options: GlobalOptions,
        sink: Box<dyn Write + Send>,
        heading: String,
    ) -> Call {
        let options = options.under(&self.options);
        let part = Call::new(self.env.clone(), options, sink, self.connections.diagnose);
        Call {
            connections: part.connections.shared_with(&self.connections),
            messages: part.messages.of_line(&self.messages, heading),
            undoing: Undoing::silent(),
            ..part
        }
    }

    /// Marks standard input as used, so that commands cannot read it.
    pub fn without_stdin(mut self) -> Call {
        self.stdin_taken = true;
        self
    }

    pub fn stdin(&self) -> Outcome<std::io::Stdin> {
        if !self.stdin_taken {
            return Ok(std::io::stdin());
        }
        let why = "the commands of the batch are read from it";
        let advice =
            "Write the commands into a file (dfsctl run FILE), or name a file in this command";
        Err(Failure::usage("cannot read standard input", why, advice))
    }

    /// Reports a failure of one item of a batch. The batch continues.
    pub fn failed(&self, failure: &Failure) {
        self.exit.add(failure.exit);
        self.output.failed();
        self.tell_failure(failure);
    }

    /// Does the same for one of several arguments, with the problem of the cluster that has caused it. Returns an error if
    /// the reader of the output has gone, or the credentials have ended.
    pub async fn argument_failed(&self, failure: Failure) -> Outcome {
        if failure.ends_command() {
            return Err(failure);
        }
        self.failed(&Box::pin(self.connections.explained(failure)).await);
        Ok(())
    }

    /// Prints a failure without counting it.
    pub fn tell_failure(&self, failure: &Failure) {
        self.messages
            .failure(&self.connections.with_cluster(failure.clone()));
    }

    /// Reports the last failure, and returns the exit code of the whole invocation.
    pub fn end(&self, outcome: Outcome) -> Exit {
        for failure in [outcome, self.output.flush()]
            .into_iter()
            .filter_map(Result::err)
        {
            self.failed(&failure);
        }
        if self.messages.has_advised()
            && let Some(note) = self.connections.note_of_cluster()
        {
            self.messages.warning(&note);
        }
        self.tell_undo();
        self.exit.worst()
    }

    pub(crate) fn tell_undo(&self) {
        let current = || self.connections.named(None).ok().flatten();
        let recorded = self.output.operations.recorded();
        if let Some(line) = self.undoing.take_advice(&self.options, &recorded, current) {
            self.messages.note(&line);
        }
    }

    /// Runs `one` for each item. It continues after a failure, but stops if the reader of the output has gone.
    pub async fn each<'a, T, F>(&self, all: &'a [T], one: impl Fn(&'a T) -> F) -> Outcome
    where
        F: Future<Output = Outcome>,
    {
        let several = all.len() > 1;
        if several {
            self.options.one_record("several are named")?;
        }
        let gathering = several.then(|| self.output.gather());
        for item in all {
            if let Err(failure) = one(item).await {
                self.argument_failed(failure).await?;
            }
        }
        gathering.map_or(Ok(()), Gathering::end)
    }
}
