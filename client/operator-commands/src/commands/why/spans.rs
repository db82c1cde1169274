//! Arranges the spans of a request as a tree. Computes the time that each span took by itself, and which took
//! longest.
use dfs_wire::v1::TracedSpan;
use std::collections::BTreeMap;

/// Up to this number, each step has a line: about as many as a terminal shows.
const LINES_OF_ALL: usize = 60;

/// A span at its place in the tree.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) span: TracedSpan,
    pub(super) depth: usize,
    /// The part of its time that its caller waited for and that none of its own steps took.
    pub(super) own_us: u64,
}

pub(super) struct Tree {
    /// The steps. Children follow their parent, in the order in which they began.
    pub(super) steps: Vec<Step>,
    pub(super) total_us: u64,
}

/// Begin and end, in µs by the clock of the topmost span.
#[derive(Clone, Copy)]
struct Time {
    from: i64,
    to: i64,
}

/// A span that has to be added to the tree.
struct Todo<'a> {
    span: &'a TracedSpan,
    depth: usize,
    /// The difference between its clock and that of the topmost span.
    shift: i64,
    /// The caller waited only during this time.
    within: Time,
}

impl Todo<'_> {
    fn time(&self) -> Time {
        let (own, within) = (time(self.span, self.shift), self.within);
        Time {
            from: own.from.clamp(within.from, within.to),
            to: own.to.clamp(within.from, within.to),
        }
    }
}

impl Tree {
    /// `None`: there are no spans.
    pub(super) fn of(spans: Vec<TracedSpan>) -> Option<Tree> {
        let by_id = once_each(spans);
        let mut below: BTreeMap<u64, Vec<&TracedSpan>> = BTreeMap::new();
        for span in by_id.values() {
            let known = by_id.contains_key(&span.parent) && span.parent != span.span;
            let parent = if known { span.parent } else { 0 };
            below.entry(parent).or_default().push(span);
        }
        let tops = below.get_mut(&0)?;
        tops.sort_by_key(|span| (span.start_us, span.span));
        let total_us = total_us(tops);
        let mut tree = Tree {
            steps: Vec::with_capacity(by_id.len()),
            total_us,
        };
        let mut todo: Vec<Todo<'_>> = Vec::new();
        todo.extend(below[&0].iter().rev().map(|top| Todo {
            span: top,
            depth: 0,
            shift: 0,
            within: Time {
                from: time(top, 0).from,
                to: time(top, 0).from + total_us as i64,
            },
        }));
        while let Some(next) = todo.pop() {
            let inner = below.get(&next.span.span).map_or(&[][..], Vec::as_slice);
            let inner = placed(&next, inner);
            tree.steps.push(Step {
                span: next.span.clone(),
                depth: next.depth,
                own_us: own_us(&next, &inner),
            });
            todo.extend(inner.into_iter().rev());
        }
        Some(tree)
    }

    /// Returns the step that took longest by itself.
    pub(super) fn slowest(&self) -> Option<&Step> {
        // If several steps are equal, returns the deepest, because it is closest to the cause.
        self.steps
            .iter()
            .max_by_key(|step| (step.own_us, step.depth))
    }

    /// Returns the problem that stopped the cluster when the command failed. This explains more than the last
    /// refusal.
    pub(super) fn cause(&self) -> Option<&str> {
        let root = self.steps.iter().find(|step| step.span.parent == 0)?;
        field(&root.span, "cause")
    }

    /// Returns the last step that was refused before the command failed. It is the most likely reason.
    pub(super) fn failed(&self) -> Option<&Step> {
        let root = self.steps.iter().find(|step| step.span.parent == 0)?;
        field(&root.span, "exit")?;
        let refused = self.steps.iter().rev();
        refused
            .into_iter()
            .find(|step| !step.span.refusal.is_empty())
    }

    /// Returns the innermost running step that has waited longest.
    pub(super) fn waits(&self) -> Option<&Step> {
        // If the request has its answer, nothing waits: a unit may still write a further copy, which delays nobody.
        let root = self.steps.iter().find(|step| step.span.parent == 0);
        if root.is_some_and(|root| !root.span.open) {
            return None;
        }
        // Running steps below a finished step do not delay it either.
        let mut over: Option<usize> = None;
        let mut open: Vec<&Step> = Vec::new();
        for step in &self.steps {
            if over.is_some_and(|depth| step.depth > depth) {
                continue;
            }
            over = (!step.span.open).then_some(step.depth);
            if step.span.open {
                open.push(step);
            }
        }
        let inner = open.iter().skip(1).map(|next| next.depth).chain([0]);
        let innermost = open.iter().zip(inner);
        let innermost = innermost.filter(|(step, next)| *next <= step.depth);
        let longest = innermost.max_by_key(|(step, _)| step.span.duration_us);
        longest.map(|(step, _)| *step)
    }

    /// Returns the steps that deserve a line. If there are many, these are the steps that took a hundredth of the
    /// time by themselves, that are still running or that failed, and their parents.
    pub(super) fn notable(&self) -> Vec<&Step> {
        if self.steps.len() <= LINES_OF_ALL {
            return self.steps.iter().collect();
        }
        let mut notable = Vec::new();
        let mut depth = 0;
        for step in self.steps.iter().rev() {
            let span = &step.span;
            let is_long = step.own_us > 0 && step.own_us >= self.total_us / 100;
            if step.depth < depth || is_long || span.open || !span.refusal.is_empty() {
                depth = step.depth;
                notable.push(step);
            }
        }
        notable.reverse();
        notable
    }
}

fn once_each(spans: Vec<TracedSpan>) -> BTreeMap<u64, TracedSpan> {
    let mut by_id: BTreeMap<u64, TracedSpan> = BTreeMap::new();
    for span in spans.into_iter().filter(|span| span.span != 0) {
        match by_id.get(&span.span) {
            // Two processes report the span. The one that saw it end has the final values.
            Some(known) if !known.open || span.open => {}
            _ => drop(by_id.insert(span.span, span)),
        }
    }
    by_id
}

/// Returns the clock that measured the start of a span. Durations can be compared between clocks, but starts cannot.
fn clock(span: &TracedSpan) -> (&str, u64) {
    match span.role.as_str() {
        "cli" | "client" => ("client", 0),
        // This is the id of the voter, and not of a node.
        "sequencer" => ("sequencer", span.node_id),
        _ => ("member", span.node_id),
    }
}

fn time(span: &TracedSpan, shift: i64) -> Time {
    let from = (span.start_us as i64).saturating_add(shift);
    let to = from.saturating_add(span.duration_us as i64);
    Time { from, to }
}

fn longer(one: Time, other: Time) -> Time {
    Time {
        from: one.from.min(other.from),
        to: one.to.max(other.to),
    }
}

/// Returns the duration of the root. If the client's own spans are missing, there is no root: then returns the
/// longest time that one clock has seen.
fn total_us(tops: &[&TracedSpan]) -> u64 {
    if let Some(root) = tops.iter().find(|span| span.parent == 0) {
        return root.duration_us;
    }
    let mut seen: BTreeMap<_, Time> = BTreeMap::new();
    for span in tops {
        let time = time(span, 0);
        let all = seen.entry(clock(span)).or_insert(time);
        *all = longer(*all, time);
    }
    let longest = seen.values().map(|time| time.to - time.from).max();
    longest.unwrap_or_default() as u64
}

/// Places the steps of `parent` in its time. If the times of another clock fit, they are not changed. Otherwise
/// assumes that the request took as long on its way to the other process as the answer on its way back.
fn placed<'a>(parent: &Todo<'_>, inner: &[&'a TracedSpan]) -> Vec<Todo<'a>> {
    let time_of_parent = parent.time();
    let mut seen: BTreeMap<_, Time> = BTreeMap::new();
    for span in inner {
        let time = time(span, parent.shift);
        let all = seen.entry(clock(span)).or_insert(time);
        *all = longer(*all, time);
    }
    let todo = inner.iter().map(|span| {
        let is_foreign = clock(span) != clock(parent.span);
        let moved = match is_foreign {
            true => to_fit(seen[&clock(span)], time_of_parent),
            false => 0,
        };
        let within = match outlasts(span, parent.span) {
            true => Time {
                to: time_of_parent.from,
                ..time_of_parent
            },
            false => time_of_parent,
        };
        Todo {
            span,
            depth: parent.depth + 1,
            shift: parent.shift.saturating_add(moved),
            within,
        }
    });
    let mut todo: Vec<Todo<'_>> = todo.collect();
    todo.sort_by_key(|next| (time(next.span, next.shift).from, next.span.span));
    todo
}

/// Returns whether the step continued after its parent had an answer. This happens if one unit more than necessary
/// stores the data.
fn outlasts(span: &TracedSpan, parent: &TracedSpan) -> bool {
    let is_answered = !parent.open && parent.refusal.is_empty();
    is_answered && span.duration_us > parent.duration_us
}

fn to_fit(Time { from, to }: Time, within: Time) -> i64 {
    if within.from <= from && to <= within.to {
        return 0;
    }
    let spare = (within.to - within.from).saturating_sub(to - from).max(0);
    within.from + spare / 2 - from
}

/// Returns the part of its time that lies in none of its steps. If some of its steps were forgotten, counts only the
/// time after them.
fn own_us(next: &Todo<'_>, inner: &[Todo<'_>]) -> u64 {
    let Time { from, to } = next.time();
    let begins = time(next.span, next.shift).from;
    let mut at = from.max(begins.saturating_add(next.span.forgotten_us as i64));
    let mut own = 0;
    for step in inner.iter().map(Todo::time) {
        own += (step.from.min(to) - at).max(0);
        at = at.max(step.to);
    }
    (own + (to - at).max(0)) as u64
}

pub(super) fn field<'a>(span: &'a TracedSpan, name: &str) -> Option<&'a str> {
    let field = span.fields.iter().find(|field| field.name == name);
    field.map(|field| field.value.as_str())
}

/// Returns text such as `unit.append on unit 2 (lane 7, stripe 1)`.
pub(super) fn shown(span: &TracedSpan) -> String {
    let unit = field(span, "unit").filter(|_| span.role != "sequencer");
    let place = match (unit, span.role.as_str(), span.node_id) {
        (Some(unit), ..) => format!(" on unit {unit}"),
        (None, role, 0) => format!(" in the {role}"),
        (None, role, node) => format!(" on {role} {node}"),
    };
    let named = ["shard", "lane", "stripe", "group", "path", "kind"];
    let named = named.iter().filter_map(|name| {
        let value = field(span, name)?;
        Some(format!("{name} {value}"))
    });
    let named: Vec<String> = named.collect();
    match named.is_empty() {
        true => format!("{}{place}", span.name),
        false => format!("{}{place} ({})", span.name, named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_wire::v1::SpanField;

    fn span(id: u64, parent: u64, name: &str, from_ms: u64, to_ms: u64) -> TracedSpan {
        TracedSpan {
            span: id,
            parent,
            name: name.into(),
            role: "log unit".into(),
            start_us: 1_000_000 + from_ms * 1000,
            duration_us: (to_ms - from_ms) * 1000,
            ..TracedSpan::default()
        }
    }

    #[test]
    fn the_slowest_is_the_one_whose_own_time_is_longest() {
        let slow = TracedSpan {
            fields: vec![SpanField {
                name: "unit".into(),
                value: "2".into(),
            }],
            ..span(4, 2, "extents.store", 5, 208)
        };
        let tree = Tree::of(vec![
            span(3, 2, "extents.store", 5, 9),
            slow,
            span(2, 1, "fs.store", 4, 209),
            span(1, 0, "cli.command", 0, 214),
            // This step continues after the end of the request, so nobody waited for it.
            span(5, 1, "unit.append", 210, 900),
        ]);
        let tree = tree.expect("there are some");
        assert_eq!(tree.total_us, 214_000);
        let slowest = tree.slowest().expect("one");
        assert_eq!((slowest.own_us, slowest.depth), (203_000, 2));
        assert_eq!(shown(&slowest.span), "extents.store on unit 2");
        let order: Vec<u64> = tree.steps.iter().map(|step| step.span.span).collect();
        assert_eq!(order, [1, 2, 3, 4, 5]);
        let own: Vec<u64> = tree.steps.iter().map(|step| step.own_us).collect();
        assert_eq!(own, [9_000, 2_000, 4_000, 203_000, 0]);
    }

    fn by(role: &str, node_id: u64, span: TracedSpan) -> TracedSpan {
        TracedSpan {
            role: role.into(),
            node_id,
            ..span
        }
    }

    /// A put of 214 ms. A unit took 200 ms of it, and a cut 6 ms. Their clocks are ahead by the given times.
    fn put(unit_ahead_ms: i64, sequencer_ahead_ms: i64) -> Tree {
        let ahead = |ms: i64, span: TracedSpan| TracedSpan {
            start_us: span.start_us.strict_add_signed(ms * 1000),
            ..span
        };
        let unit = span(3, 2, "unit.store", 3, 203);
        let cut = span(5, 4, "sequencer.cut", 207, 213);
        let tree = Tree::of(vec![
            by("cli", 0, span(1, 0, "cli.command", 0, 214)),
            by("client", 0, span(2, 1, "extents.store", 2, 204)),
            by("log unit", 7, ahead(unit_ahead_ms, unit)),
            by("client", 0, span(4, 1, "fs.mutate", 205, 214)),
            by("sequencer", 1, ahead(sequencer_ahead_ms, cut)),
        ]);
        tree.expect("there are some")
    }

    #[test]
    fn clocks_that_differ_change_no_verdict() {
        for (unit, sequencer) in [(0, 0), (150, -150), (-900, 900), (1, -1), (-150, 3)] {
            let tree = put(unit, sequencer);
            let own = |step: &Step| (step.span.span, step.own_us);
            let own: Vec<_> = tree.steps.iter().map(own).collect();
            let expected = [(1, 3_000), (2, 2_000), (3, 200_000), (4, 3_000), (5, 6_000)];
            assert_eq!(own, expected, "{unit} ms, {sequencer} ms");
            assert_eq!(tree.total_us, 214_000);
        }
    }

    #[test]
    fn time_of_steps_that_are_not_kept_is_nobodys() {
        let long = TracedSpan {
            forgotten_us: 900_000,
            ..span(1, 0, "fs.store", 0, 1_000)
        };
        let tree = Tree::of(vec![long, span(2, 1, "extents.store", 910, 970)]);
        let slowest = tree.expect("two").slowest().cloned().expect("one");
        assert_eq!((slowest.span.span, slowest.own_us), (2, 60_000));
    }

    #[test]
    fn what_goes_on_below_a_step_that_is_over_is_not_waited_for() {
        let open = |id, parent, to| TracedSpan {
            open: true,
            ..span(id, parent, "a step", 0, to)
        };
        let tree = Tree::of(vec![
            open(1, 0, 500),
            span(2, 1, "materializer.append", 1, 4),
            open(3, 2, 498),
            open(4, 1, 90),
        ]);
        let tree = tree.expect("there are some");
        assert_eq!(tree.waits().map(|step| step.span.span), Some(4));
    }

    #[test]
    fn of_many_steps_the_long_ones_have_a_line_with_what_they_are_steps_of() {
        let mut spans = vec![
            span(1, 0, "cli.command", 0, 1_000),
            span(2, 1, "fs.write", 0, 600),
            span(3, 2, "extents.store", 0, 600),
        ];
        spans.extend((4..400).map(|id| span(id, 1, "fs.write", 600 + id, 601 + id)));
        let tree = Tree::of(spans).expect("there are some");
        let notable = tree.notable();
        let notable: Vec<u64> = notable.iter().map(|step| step.span.span).collect();
        assert_eq!(notable, [1, 2, 3]);
    }

    #[test]
    fn what_goes_on_still_names_its_innermost_wait() {
        let open = |id, parent, name, waits: &str| TracedSpan {
            open: true,
            waits_for: waits.into(),
            ..span(id, parent, name, 0, 50)
        };
        let tree = Tree::of(vec![
            open(2, 9, "materializer.request", ""),
            open(3, 2, "materializer.append", "a cut of lane 7"),
            span(4, 3, "unit.append", 1, 2),
        ]);
        let tree = tree.expect("there are some");
        let waits = tree.waits().expect("one");
        assert_eq!(waits.span.waits_for, "a cut of lane 7");
    }

    #[test]
    fn who_saw_it_end_is_believed_and_a_loop_is_none() {
        let early = TracedSpan {
            open: true,
            ..span(1, 0, "cli.command", 0, 3)
        };
        let tree = Tree::of(vec![early.clone(), span(1, 0, "cli.command", 0, 9), early]);
        assert_eq!(tree.expect("one").total_us, 9_000);
        assert!(Tree::of(Vec::new()).is_none());
        assert!(Tree::of(vec![span(7, 7, "x", 0, 1)]).is_some());
    }
}
