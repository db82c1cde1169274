//! Loads a piece as the file has it, whether or not its extent is compressed.

use std::sync::Arc;

use bytes::Bytes;
use dfs_wire::Refusal;

use crate::compressed;
use crate::extents::Shared;
use crate::load::Piece;
use crate::load_any::load_stored;

/// Returns the most bytes that a load of this piece keeps in memory. The stored bytes of a compressed extent are there
/// until they are decoded.
pub(crate) fn memory_of(piece: &Piece) -> u64 {
    let stored = match piece.extent.is_compressed() {
        true => piece.extent.stored_length,
        false => 0,
    };
    u64::from(piece.length) + u64::from(stored)
}

pub(crate) async fn load(
    shared: Arc<Shared>,
    piece: Piece,
    file: Option<Arc<str>>,
) -> Result<Vec<Bytes>, Refusal> {
    match piece.extent.is_compressed() {
        true => Box::pin(compressed::load(shared, piece, file)).await,
        false => load_stored(shared, piece, file).await,
    }
}
