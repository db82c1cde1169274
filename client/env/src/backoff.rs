//! Computes pauses between attempts, which double up to a limit.

use std::time::Duration;

use crate::Env;

/// The limits of a series of pauses. The caller keeps the number of attempts or the last pause.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub first: Duration,
    pub longest: Duration,
}

impl Backoff {
    /// Returns the pause that follows this many earlier ones.
    pub fn pause(&self, earlier: u32) -> Duration {
        let factor = 2_u32.saturating_pow(earlier);
        self.first.saturating_mul(factor).min(self.longest)
    }

    /// Returns the pause that follows one of this length. The first pause follows zero.
    pub fn after(&self, last: Duration) -> Duration {
        last.saturating_mul(2).max(self.first).min(self.longest)
    }

    /// Returns a random time in the upper half of [`Backoff::pause`], so that many clients do not return at the same
    /// time. Draws exactly one random number: the seeds of simulations depend on that.
    pub fn random_pause(&self, earlier: u32, env: &Env) -> Duration {
        let half_us = self.pause(earlier).as_micros() as u64 / 2;
        Duration::from_micros(half_us + env.random_u64() % half_us.max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff {
        first: Duration::from_millis(10),
        longest: Duration::from_millis(50),
    };

    #[test]
    fn pauses_double_up_to_the_longest() {
        let mut last = Duration::ZERO;
        for (earlier, ms) in [(0, 10), (1, 20), (2, 40), (3, 50), (u32::MAX, 50)] {
            last = BACKOFF.after(last);
            assert_eq!(last, Duration::from_millis(ms));
            assert_eq!(BACKOFF.pause(earlier), last);
        }
    }

    #[tokio::test]
    async fn a_random_pause_lies_in_the_upper_half() {
        let (env, upper_half) = (Env::real(), BACKOFF.pause(0)..BACKOFF.pause(1));
        for _ in 0..100 {
            let pause = BACKOFF.random_pause(1, &env);
            assert!(upper_half.contains(&pause), "{pause:?}");
        }
    }
}
