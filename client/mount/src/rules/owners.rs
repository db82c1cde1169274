//! Translates between the numbers of the local user and those of the user who has signed in.

/// Exchanges two numbers, so the same function translates in both directions.
#[derive(Clone, Copy, Default)]
pub(crate) struct Swap {
    pub(crate) local: u32,
    pub(crate) cluster: u32,
}

impl Swap {
    pub(crate) fn of(self, id: u32) -> u32 {
        match id {
            id if id == self.local => self.cluster,
            id if id == self.cluster => self.local,
            id => id,
        }
    }
}

/// The default changes no number.
#[derive(Clone, Copy, Default)]
pub(crate) struct Owners {
    pub(crate) user: Swap,
    pub(crate) group: Swap,
}
