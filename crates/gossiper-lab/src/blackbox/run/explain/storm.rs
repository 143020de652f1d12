//! The story of nodes that leave their clients waiting, because they are busy with each other's messages.

use super::rows::Teller;
use super::statistics::most_frequent;
use super::story::{Need, Story};
use super::traffic::{Sent, Traffic, node};

impl Traffic<'_> {
    /// Shows the value that a `silent` node was sent most often, and a client's request that had to wait behind such copies.
    pub(super) fn storm(&self, silent: usize, since_ms: u64) -> Story {
        let from_peers = || self.inbox(silent).filter(|message| message.link().is_some());
        let offers = from_peers().filter_map(|it| Some((node(it.from)?, *it.values.first()?)));
        let Some((sender, value)) = most_frequent(offers).map(|most| most.item) else {
            return self.silence(silent, since_ms);
        };
        let link = (sender, silent);
        let copies: Vec<_> = self.carriers(value).filter(|it| it.link() == Some(link)).collect();
        let arrived = copies.iter().position(|copy| copy.arrived.is_some()).unwrap_or(0);
        let mut teller = Teller::new(self, Some(value));
        teller.shows_ids = true;
        for place in [0, 1, arrived, arrived + 1, copies.len() - 1] {
            if let Some(copy) = copies.get(place) {
                teller.message(Need::Decisive, copy, &format!("copy {}", place + 1));
            }
        }
        teller.answer(Need::Helpful, copies[arrived]);
        teller.faults(link, 0, copies[arrived].at.ms);
        let is_waiting = |request: &&Sent<'_>| {
            request.link().is_none() && request.at.ms >= since_ms && self.answer(request).is_none()
        };
        if let Some(request) = self.inbox(silent).find(is_waiting).filter(|_| self.is_whole()) {
            teller.message(Need::Helpful, request, "no answer");
        }
        let needless = from_peers().filter(|message| message.fresh == 0).count();
        teller.fact(format!(
            "{needless} of the {} requests that {} got from its peers brought no new value.",
            from_peers().count(),
            self.name(silent)
        ));
        teller.story
    }
}
