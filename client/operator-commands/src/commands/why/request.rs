//! Explains a request: shows the spans that all members keep of it, as a tree.
use super::folding::folded;
use super::spans::{Step, Tree, field, shown};
use crate::status::gather::patiently;
use crate::tellers::check_admitted;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::quote;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::roles::Connector;
use dfs_rpc::trace::ring;
use dfs_wire::v1;
use futures::future::join_all;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fmt::Write;

pub(super) async fn why(call: &Call, trace_id: u128) -> Outcome {
    let id = format!("{trace_id:032x}");
    let connector = call.connections.connector().await?;
    let status = connector.sequencer().await?.status().await?;
    let (spans, silent) = kept(call, &connector, &status, trace_id).await?;
    if !silent.is_empty() {
        call.messages.note(&format!(
            "no answer from {}: their steps are missing",
            silent.join(", ")
        ));
    }
    let Some(tree) = Tree::of(spans) else {
        let why = "no member has steps of this request: they keep only the newest 4,096, and none of commands that \
                   succeeded within 100 ms or failed before they reached the cluster. A gateway for S3 reports \
                   at most 10 of its own refusals per second";
        let advice = "Check the id; or run the command again, and then dfsctl why immediately. For a request \
                      of S3, search for the id in the log of its gateway, which is its standard error";
        return Err(Failure::new(
            Exit::NotFound,
            format!("no request {id}"),
            why,
            advice,
        ));
    };
    let verdict = verdict(&tree, &status);
    let text = text(&verdict, &tree);
    let fields = json!({
        "verdict": verdict,
        "total_us": tree.total_us,
        "spans": tree.steps.iter().map(to_json).collect::<Vec<_>>(),
        "silent": silent,
    });
    call.output.data("Why", 0, fields, id.as_bytes(), &text)
}

/// Returns the spans that this process and all members keep of the request, and the members that did not answer.
/// Fails if the user may not read them.
pub(super) async fn kept(
    call: &Call,
    connector: &NodeConnector,
    status: &v1::SequencerStatusAnswer,
    trace_id: u128,
) -> Outcome<(Vec<v1::TracedSpan>, Vec<String>)> {
    let asked = addresses(status).into_iter().map(|address| async move {
        let reply = connector.spans(&address, trace_id);
        let reply = patiently(&call.env, &address, reply).await;
        (address, reply)
    });
    let reply = join_all(asked).await;
    check_admitted(reply.iter().map(|it| &it.1))?;
    let (mut spans, mut silent) = (ring::spans_of(trace_id, call.env.now()), Vec::new());
    for (address, reply) in reply {
        match reply {
            Ok(reply) => spans.extend(reply.spans),
            Err(_) => silent.push(address),
        }
    }
    Ok((spans, silent))
}

/// Returns the address of every process that may have spans.
fn addresses(status: &v1::SequencerStatusAnswer) -> BTreeSet<String> {
    let members = status.members.iter().flat_map(v1::Members::expected);
    let there = members.filter(|member| !member.address.is_empty());
    let voters = status.voter_addresses.iter().cloned();
    there
        .map(|member| member.address.clone())
        .chain(voters)
        .collect()
}

/// Returns the summary in the first line.
pub(super) fn verdict(tree: &Tree, status: &v1::SequencerStatusAnswer) -> String {
    let total = millis(tree.total_us);
    if let Some(step) = tree.waits() {
        let span = &step.span;
        let since = millis(span.duration_us);
        let mut line = format!("waiting: {} for {since}", shown(span));
        if !span.waits_for.is_empty() {
            let _ = write!(line, ", for {}", quote::one_line(&span.waits_for));
        }
        let away =
            field(span, "stripe").map(|stripe| super::lsn::away(status, stripe.parse().ok()));
        if let Some(away) = away.filter(|away| !away.is_empty()) {
            let _ = write!(line, "; {}", away.join(", "));
        }
        return line;
    }
    let slowest = match tree.slowest() {
        Some(step) => format!(
            "slowest: {}: {} of {total}",
            shown(&step.span),
            millis(step.own_us)
        ),
        None => format!("took {total}"),
    };
    if let Some(cause) = tree.cause() {
        return format!("refused: {}; {slowest}", quote::one_line(cause));
    }
    match tree.failed() {
        Some(step) => {
            let why = quote::one_line(&step.span.refusal);
            format!("refused: {}: {why}; {slowest}", shown(&step.span))
        }
        None => slowest,
    }
}

fn text(verdict: &str, tree: &Tree) -> String {
    let mut text = verdict.to_owned();
    let _ = write!(text, "\n{:>12} {:>12}", "TOOK", "BY ITSELF");
    let notable = tree.notable();
    for line in folded(&notable) {
        let (step, span) = (line.step, &line.step.span);
        let (took, own, times) = (millis(line.took_us), millis(line.own_us), line.times);
        let line = format!("{}{}", "  ".repeat(step.depth), shown(span));
        let _ = write!(text, "\n{took:>12} {own:>12}  {}", quote::one_line(&line));
        if span.open {
            let _ = write!(text, "  … {}", span.waits_for);
        }
        if times > 1 {
            let _ = write!(text, "  {} times", figures::thousands(times));
        }
        if !span.refusal.is_empty() {
            let _ = write!(text, "  refused: {}", quote::one_line(&span.refusal));
        }
    }
    let rest = tree.steps.len() - notable.len();
    if rest > 0 {
        let _ = write!(text, "\n{rest} short steps have no line; -o json has all");
    }
    text
}

fn to_json(step: &Step) -> Value {
    let span = &step.span;
    let fields = span.fields.iter();
    let fields = fields.map(|field| (field.name.clone(), Value::from(field.value.clone())));
    json!({
        "span": format!("{:016x}", span.span),
        "parent": format!("{:016x}", span.parent),
        "name": span.name,
        "role": span.role,
        "node": span.node_id,
        "start_us": span.start_us,
        "duration_us": span.duration_us,
        "own_us": step.own_us,
        "open": span.open,
        "waits_for": span.waits_for,
        "refusal": span.refusal,
        "fields": fields.collect::<serde_json::Map<_, _>>(),
    })
}

fn millis(us: u64) -> String {
    match us {
        0..10_000 => format!("{}.{} ms", us / 1000, us % 1000 / 100),
        _ => format!("{} ms", us / 1000),
    }
}
