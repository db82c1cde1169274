//! Searches depth first for an order of the operations, and never searches twice from the same point.
//!
//! This is the algorithm of Wing and Gong with the cache of Lowe, which Porcupine uses too. Reads and refusals change
//! nothing, so each is placed as soon as it fits, and only changes are choices.
use crate::operation::Operation;
use crate::ranking::Ranking;
use crate::violation::{Place, Row, Violation};
use crate::wording;
use dfs_model::{Model, Tree};
use dfs_wire::v1;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The most forks, besides one for each operation. Each fork keeps a tree in memory.
const FORKS_MAX: usize = 100_000;
/// The number of placed operations that a violation shows: about one screen.
const SHOWN: usize = 40;

/// Checks a history that begins with an empty tree. `past` has the sources of copies from the past, if there are any.
///
/// # Errors
/// If there is no order, or none was found within the limit.
pub fn check(history: &[Operation], past: Option<&Model>) -> Result<(), Box<Violation>> {
    check_within(history, past, FORKS_MAX + history.len())
}

pub(crate) fn check_within(
    history: &[Operation],
    past: Option<&Model>,
    forks_max: usize,
) -> Result<(), Box<Violation>> {
    let empty = Model::new(0, v1::Attr::default());
    let mut operations: Vec<&Operation> = history.iter().collect();
    operations.sort_by_key(|operation| operation.start_us);
    let first = Point {
        tree: empty.now().clone(),
        admitted: 0,
        open: Vec::new(),
        placed: 0,
    };
    let mut search = Search {
        operations,
        past: past.unwrap_or(&empty),
        order: Vec::new(),
        choices: Vec::new(),
        forks: BTreeMap::new(),
        fork_count: 0,
        furthest: None,
    };
    let mut next = Some(first);
    while let Some(point) = next {
        if search.visit(point) {
            return Ok(());
        }
        if search.fork_count > forks_max {
            return Err(search.violation(false));
        }
        next = search.choose();
    }
    Err(search.violation(true))
}

/// The result of placing some operations. They are those below `admitted` that are not `open`, so a point does not
/// grow with the history.
struct Point {
    tree: Tree,
    admitted: usize,
    /// The operations that may be placed next, in ascending order: none of them had ended when another began.
    open: Vec<usize>,
    /// The number of placed operations.
    placed: usize,
}

/// The point that explains the longest beginning of the history.
struct Furthest {
    deadline_us: u64,
    point: Rc<Point>,
    /// The last operations of the order that leads there.
    last: Vec<usize>,
}

struct Search<'a> {
    /// Sorted by their starts.
    operations: Vec<&'a Operation>,
    past: &'a Model,
    /// The order that leads to the present point.
    order: Vec<usize>,
    /// The changes that were not tried yet, each with its point. The last one is tried next.
    choices: Vec<(Rc<Point>, usize)>,
    /// The visited points with several choices, by `admitted` and `open`.
    forks: BTreeMap<(usize, Vec<usize>), Vec<Rc<Point>>>,
    fork_count: usize,
    furthest: Option<Furthest>,
}

impl Search<'_> {
    /// Returns the time by which one of the open operations must have happened.
    fn deadline_us(&self, point: &Point) -> u64 {
        let open = point.open.iter();
        let ends = open.map(|index| self.operations[*index].latest_us());
        ends.min().unwrap_or(u64::MAX)
    }

    fn admit(&self, point: &mut Point) {
        while let Some(next) = self.operations.get(point.admitted) {
            if next.start_us > self.deadline_us(point) {
                return;
            }
            point.open.push(point.admitted);
            point.admitted += 1;
        }
    }

    /// Places all reads and refusals that fit the tree of this point.
    fn observe(&mut self, point: &mut Point) {
        self.admit(point);
        let mut at = 0;
        while let Some(index) = point.open.get(at).copied() {
            let call = &self.operations[index].call;
            if call.is_seen_in(self.past, &point.tree) {
                point.open.remove(at);
                self.order.push(index);
                self.admit(point);
            } else {
                at += 1;
            }
        }
        point.placed = self.order.len();
    }

    /// Notes the choices of a point. Returns true if every operation with an outcome is placed.
    fn visit(&mut self, mut point: Point) -> bool {
        self.observe(&mut point);
        let deadline_us = self.deadline_us(&point);
        if deadline_us == u64::MAX {
            return true;
        }
        let point = Rc::new(point);
        let best = self.furthest.as_ref();
        if best.is_none_or(|it| (deadline_us, point.placed) > (it.deadline_us, it.point.placed)) {
            self.furthest = Some(Furthest {
                deadline_us,
                point: point.clone(),
                last: self.order[point.placed.saturating_sub(SHOWN)..].to_vec(),
            });
        }
        let mut changes = point.open.clone();
        changes.retain(|index| self.operations[*index].call.is_change());
        if changes.len() > 1 && !self.is_new_fork(&point) {
            return false;
        }
        let open: Vec<&Operation> = point.open.iter().map(|it| self.operations[*it]).collect();
        let ranking = Ranking::new(self.past, &point.tree, &open);
        changes.sort_by_cached_key(|index| ranking.of(self.operations[*index]));
        for index in changes.into_iter().rev() {
            self.choices.push((point.clone(), index));
        }
        false
    }

    /// Remembers a fork. Returns false if another order of the same operations has led to the same tree.
    fn is_new_fork(&mut self, point: &Rc<Point>) -> bool {
        let key = (point.admitted, point.open.clone());
        let known = self.forks.entry(key).or_default();
        if known.iter().any(|other| other.tree == point.tree) {
            return false;
        }
        known.push(point.clone());
        self.fork_count += 1;
        true
    }

    /// Makes the next change that is possible, going back as far as necessary.
    fn choose(&mut self) -> Option<Point> {
        loop {
            let (from, index) = self.choices.pop()?;
            let call = &self.operations[index].call;
            let Some(tree) = call.after(self.past, &from.tree) else {
                continue;
            };
            self.order.truncate(from.placed);
            self.order.push(index);
            let mut open = from.open.clone();
            open.retain(|other| *other != index);
            return Some(Point {
                tree,
                admitted: from.admitted,
                open,
                placed: self.order.len(),
            });
        }
    }

    fn violation(&self, is_proved: bool) -> Box<Violation> {
        let furthest = self.furthest.as_ref().expect("a point was visited");
        let (point, last) = (&furthest.point, &furthest.last);
        let row = |index: usize, place: Place| Row {
            operation: self.operations[index].clone(),
            place,
        };
        let mut rows = Vec::new();
        for (index, number) in last.iter().zip(point.placed - last.len() + 1..) {
            rows.push(row(*index, Place::Number(number)));
        }
        for index in &point.open {
            let place = match self.operations[*index].latest_us() == furthest.deadline_us {
                true => Place::Unexplained,
                false => Place::Open,
            };
            rows.push(row(*index, place));
        }
        rows.sort_by_key(|row| row.operation.start_us);
        Box::new(Violation {
            is_proved,
            rows,
            tree: wording::lines_of(&point.tree),
        })
    }
}
