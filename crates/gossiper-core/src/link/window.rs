//! The numbers of the frames that have arrived from a neighbor.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use crate::{Acked, Instant, NodeId};

/// How many numbers are kept beyond the first gap. Beyond that, the oldest gap is closed. By then,
/// the neighbor has sent the missing values again, or a digest finds them.
pub(super) const BEYOND_MAX: usize = 256;

/// All numbers up to the first gap, and those beyond it.
#[derive(Debug, Default)]
pub(crate) struct Window {
    upto: u64,
    beyond: BTreeSet<u64>,
    /// When to report a gap to the neighbor.
    pub(crate) report_at: Option<Instant>,
}

impl Window {
    /// A frame has arrived. If it isn't numbered, `number` is that of the neighbor's last numbered
    /// frame. A gap is reported at `report_at`, unless the missing frame arrives before.
    pub(crate) fn on_frame(
        &mut self,
        number: u64,
        floor: u64,
        is_numbered: bool,
        report_at: Instant,
    ) {
        if is_numbered {
            self.beyond.insert(number);
        }
        self.upto = self.upto.max(floor.saturating_sub(1));
        self.close_gap();
        // A frame adds at most one number, and closing a gap removes at least one.
        if self.beyond.len() > BEYOND_MAX {
            self.upto = self.beyond.first().copied().unwrap_or(self.upto);
            self.close_gap();
        }
        let is_gap = !self.beyond.is_empty() || (!is_numbered && number > self.upto);
        self.report_at = is_gap.then(|| self.report_at.unwrap_or(report_at));
    }

    fn close_gap(&mut self) {
        while self.beyond.first().is_some_and(|&first| first <= self.upto.saturating_add(1)) {
            let first = self.beyond.pop_first().expect("the set has a number");
            self.upto = self.upto.max(first);
        }
    }

    /// The acknowledgement for the neighbor.
    pub(crate) fn acked(&self, incarnation: u64, delay: Duration) -> Acked {
        let mut beyond: Vec<(u64, u64)> = Vec::new();
        for &number in &self.beyond {
            match beyond.last_mut() {
                Some((_, last)) if *last + 1 == number => *last = number,
                _ => beyond.push((number, number)),
            }
        }
        Acked { incarnation, upto: self.upto, beyond, delay }
    }

    pub(super) fn check_invariants(&self, peer: NodeId) {
        assert!(self.beyond.len() <= BEYOND_MAX, "the node keeps too many numbers from {peer}");
        assert!(
            self.beyond.first().is_none_or(|&first| first > self.upto.saturating_add(1)),
            "the frames from {peer} have no gap after {}, but the link reports one",
            self.upto
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant(5);

    fn window(numbers: &[u64]) -> Window {
        let mut window = Window::default();
        numbers.iter().for_each(|&number| window.on_frame(number, 1, true, NOW));
        window
    }

    fn told(window: &Window) -> (u64, Vec<(u64, u64)>) {
        let acked = window.acked(1, Duration::ZERO);
        (acked.upto, acked.beyond)
    }

    #[test]
    fn gaps_show_until_they_are_filled_or_given_up() {
        let mut window = window(&[1, 2, 5, 4, 9, 4]);
        assert_eq!(told(&window), (2, alloc::vec![(4, 5), (9, 9)]));
        assert_eq!(window.report_at, Some(NOW));
        window.on_frame(3, 1, true, NOW);
        assert_eq!(told(&window), (5, alloc::vec![(9, 9)]));
        window.on_frame(10, 9, true, NOW);
        assert_eq!((told(&window), window.report_at), ((10, alloc::vec![]), None));
    }

    #[test]
    fn a_last_number_that_never_arrived_is_a_gap() {
        let mut window = window(&[1]);
        window.on_frame(2, 1, false, NOW);
        assert_eq!((told(&window).0, window.report_at), (1, Some(NOW)));
    }

    #[test]
    fn with_too_many_numbers_beyond_it_the_oldest_gap_is_given_up() {
        let even = Vec::from_iter((1..=BEYOND_MAX as u64).map(|half| 2 * half));
        let mut window = window(&even);
        assert_eq!((told(&window).0, told(&window).1.len()), (0, BEYOND_MAX));
        window.on_frame(1_000, 1, true, NOW);
        let (upto, beyond) = told(&window);
        assert_eq!((upto, beyond[0], beyond.len()), (2, (4, 4), BEYOND_MAX));
    }

    #[test]
    fn hostile_numbers_take_bounded_memory() {
        let mut window = Window::default();
        for number in 0..10_000 {
            window.on_frame(u64::MAX - 2 * number, 0, true, NOW);
        }
        window.on_frame(u64::MAX, u64::MAX, true, NOW);
        assert!(window.beyond.len() <= BEYOND_MAX);
        assert_eq!(told(&window), (u64::MAX, alloc::vec![]));
    }

    #[test]
    fn a_frame_that_is_repeated_or_only_acknowledges_is_no_gap() {
        let mut window = window(&[1, 2, 2, 1]);
        window.on_frame(2, 1, false, NOW);
        assert_eq!((told(&window), window.report_at), ((2, alloc::vec![]), None));
    }
}
