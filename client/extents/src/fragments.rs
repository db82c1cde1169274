//! Loads many short pieces of a file together.
//!
//! Small writes into a file leave pieces that alternate between a few extents. A unit sends whole blocks, so a load for
//! each piece would move the same block many times.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use dfs_wire::Refusal;
use futures::{StreamExt, TryStreamExt, stream};

use crate::extents::Shared;
use crate::hole::Part;
use crate::load::Piece;
use crate::plain::{load, memory_of};

/// The longest piece that counts as short, and the longest gap that a load may cover. It is shorter than a block, so no
/// block is loaded only for a gap.
const SHORT_BYTES: u32 = 16 << 10;
/// Fewer short pieces are loaded one by one.
const PIECES_MIN: usize = 8;
/// With their gaps, these take at most 8 MiB.
const PIECES_MAX: usize = 256;
const LOADS_AT_ONCE: usize = 4;

/// Short pieces that follow each other in a file.
pub(crate) struct Fragments {
    loads: Vec<Piece>,
    places: Vec<Place>,
}

/// The place of one piece.
struct Place {
    /// Its index in `loads`; `None` for a hole.
    load: Option<usize>,
    /// The offset in that load.
    offset: u32,
    length: u32,
}

impl Fragments {
    /// Returns the first of these pieces, if enough of them are short.
    pub(crate) fn first_of(pieces: &VecDeque<Piece>) -> Option<Fragments> {
        let is_short = |piece: &&Piece| piece.length <= SHORT_BYTES && !piece.extent.is_patch();
        let short = pieces.iter().take(PIECES_MAX).take_while(is_short);
        short.clone().nth(PIECES_MIN - 1)?;
        let (mut loads, mut last_of_extent) = (Vec::<Piece>::new(), BTreeMap::new());
        let place = |piece: &Piece| {
            let load = piece.extent.extent.map(|id| {
                let key = (id.session, id.counter);
                let last = last_of_extent.get(&key).copied();
                let index = last.filter(|last: &usize| extend(&mut loads[*last], piece));
                let index = index.unwrap_or_else(|| {
                    loads.push(piece.clone());
                    loads.len() - 1
                });
                last_of_extent.insert(key, index);
                index
            });
            Place {
                load,
                offset: load.map_or(0, |index| piece.offset - loads[index].offset),
                length: piece.length,
            }
        };
        let places = short.map(place).collect();
        Some(Fragments { loads, places })
    }

    pub(crate) fn pieces(&self) -> usize {
        self.places.len()
    }

    /// Returns the most bytes that [`Fragments::load`] keeps in memory.
    pub(crate) fn memory(&self) -> u64 {
        let loaded: u64 = self.loads.iter().map(|it| u64::from(it.length)).sum();
        loaded + self.loads.iter().map(memory_of).max().unwrap_or(0)
    }

    /// Returns one part for each piece.
    pub(crate) async fn load(
        self,
        shared: Arc<Shared>,
        file: Option<Arc<str>>,
    ) -> Result<Vec<Part>, Refusal> {
        let loads = stream::iter(self.loads).map(|it| load(shared.clone(), it, file.clone()));
        let joined = loads
            .buffered(LOADS_AT_ONCE)
            .map_ok(|it| it.concat().into());
        let loaded: Vec<Bytes> = joined.try_collect().await?;
        let part = |place: &Place| match place.load {
            None => Part::Hole(place.length.into()),
            Some(index) => {
                let start = place.offset as usize;
                Part::Bytes(loaded[index].slice(start..start + place.length as usize))
            }
        };
        Ok(self.places.iter().map(part).collect())
    }
}

/// Makes a load cover a piece of its extent too, if that piece begins in it or soon after it.
fn extend(load: &mut Piece, piece: &Piece) -> bool {
    let is_near = (load.offset..=load.offset + load.length + SHORT_BYTES).contains(&piece.offset);
    if is_near {
        load.length = load.length.max(piece.offset + piece.length - load.offset);
    }
    is_near
}
