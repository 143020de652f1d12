//! Gives nodes time to work between two kills.

use std::time::Duration;

use gossiper_lab::fault::{Action, Event, Fault, FaultPlan, Kind, PlanConfig, PlanError};

/// Nodes run for this long before a kill, unless the run or the interval is short.
const UPTIME_MIN: Duration = Duration::from_secs(1);

/// Draws a plan in which no kill comes right after the start, or right after a restart. Such a kill
/// would test nothing, because its victim has no state to lose yet.
pub(super) fn draw_spaced(config: &PlanConfig, seed: u64) -> Result<FaultPlan, PlanError> {
    let uptime_ms = UPTIME_MIN.min(config.interval).min(config.time_limit / 4).as_millis() as u64;
    let (mut delay_ms, mut up_since_ms) = (0, 0);
    let mut events = config.draw(seed)?.events().to_vec();
    for Event { at_ms, action } in &mut events {
        match action {
            Action::Start(Fault::Kill(_)) => {
                delay_ms += (up_since_ms + uptime_ms).saturating_sub(*at_ms + delay_ms);
                *at_ms += delay_ms;
            }
            Action::Stop(Kind::Kill) => {
                *at_ms += delay_ms;
                up_since_ms = *at_ms;
            }
            _ => {}
        }
    }
    let limit_ms = config.time_limit.as_millis();
    events.retain(|event| u128::from(event.at_ms) < limit_ms || event.action == Action::StopAll);
    events.sort_by_key(|event| event.at_ms);
    FaultPlan::new(config.nodes, events)
}

#[cfg(test)]
mod tests {
    use gossiper_lab::fault::{Intensity, Target};
    use proptest::prelude::*;

    use super::*;

    fn is_of_kills(event: &Event) -> bool {
        matches!(event.action, Action::Start(Fault::Kill(_)) | Action::Stop(Kind::Kill))
    }

    proptest! {
        #[test]
        fn nodes_run_before_each_kill_and_other_faults_stay(seed: u64, limit_s in 4..60_u64, interval_s in 1..20_u64) {
            let config = PlanConfig {
                nodes: 5,
                kinds: vec![Kind::Kill, Kind::Partition],
                time_limit: Duration::from_secs(limit_s),
                interval: Duration::from_secs(interval_s),
                target: Target::Random,
                intensity: Intensity::default(),
            };
            let split = |plan: FaultPlan| plan.events().iter().cloned().partition::<Vec<_>, _>(is_of_kills);
            let (kills, others) = split(draw_spaced(&config, seed).unwrap());
            prop_assert_eq!(others, split(config.draw(seed).unwrap()).1);
            prop_assert_eq!(kills[0].at_ms, 1000);
            for [first, second] in kills[1..].as_chunks().0 {
                prop_assert!(first.at_ms + 1000 <= second.at_ms);
            }
        }
    }
}
