//! Reads the folder of a run of `gossiper test` as a recording. Time 0 is the start of the main phase.

mod facts;
mod holdings;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufReader, ErrorKind};
use std::path::Path;
use std::time::Duration;

use gossiper_core::Instant;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use self::facts::Followed;
use self::holdings::Holdings;
use super::{Event, Mark, NODES_MAX, Recording};
use crate::fault::{Change, FaultPlan, FaultState, Rules};
use crate::network::{DropReason, Latency, Network};
use crate::testbed::{self, Wire};
use crate::topology::Topology;

/// The recording has this many bytes of messages, which a page can still show. Of a larger run, it
/// has the part that begins shortly before the value that went wrong.
const BYTES_MAX: u64 = 8 << 20;
const LEAD_MS: f64 = 1000.0;

#[derive(Deserialize)]
struct Results {
    format: u32,
    seed: u64,
    valid: Option<bool>,
    reasons: Vec<String>,
    plan: Plan,
    phases_ms: BTreeMap<String, Option<f64>>,
}

#[derive(Deserialize)]
struct Plan {
    program: String,
    workload: String,
    nodes: Vec<String>,
    latency_ms: u32,
    topology: String,
    probes: bool,
}

#[derive(Deserialize)]
struct Value {
    value: i64,
    node: String,
    arrived_ms: f64,
    acknowledged: bool,
    arrivals_ms: Vec<Option<f64>>,
    losses: Option<Vec<Loss>>,
    #[serde(default)]
    is_example: bool,
}

/// A time in which a node had a value before it lost that value, as `values.jsonl` has it.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Loss {
    /// The node, as an index into the plan's nodes.
    pub node: u32,
    /// When the value arrived. If it had been lost before in this life of the node, when the node listed it again.
    /// Null if a client has given the value to the node, and the node's next answer already lacked it.
    pub from_ms: Option<f64>,
    /// When the node was killed, or first answered without the value.
    pub until_ms: f64,
    /// Whether the node was killed.
    pub killed: bool,
}

#[derive(Deserialize)]
struct Message {
    src: String,
    dest: String,
    sent_ms: f64,
    ended_ms: Option<f64>,
    r#type: String,
    bytes: u64,
    fate: String,
    #[serde(default)]
    copy: bool,
    body: Option<Box<RawValue>>,
    values: Option<Vec<i64>>,
}

#[derive(Deserialize)]
struct Broadcast {
    message: i64,
}

/// Commands, with their times.
type Script = Vec<(Duration, String)>;

pub(super) fn read(folder: &Path) -> Result<Recording, String> {
    let no_run = "it has no results.json. Name the folder of a finished run, such as store/latest";
    let results: Results = items(folder, "results.json")?.next().ok_or(no_run)??;
    let Results { plan, reasons, .. } = &results;
    if results.format != 1 {
        return Err("a newer version of gossiper has saved it".into());
    }
    let (names, count) = (&plan.nodes, plan.nodes.len());
    if !(1..=NODES_MAX).contains(&count) {
        return Err(format!("the run has {count} nodes; the page shows 1 to {NODES_MAX}"));
    }
    let topology = plan.topology.parse::<Topology>().ok().filter(|_| plan.workload == "broadcast");
    let links = topology.map(|topology| super::named(names, &topology.neighbors(count)));
    let mut recording = Recording::new(&plan.program, names.clone(), links);
    let values: Vec<Value> = items(folder, "values.jsonl")?.collect::<Result<_, _>>()?;
    let example = values.iter().find(|value| value.is_example);
    recording.head.title = format!("gossiper test, seed {}", results.seed);
    recording.head.value = example.map(|it| it.value.to_string());
    recording.head.mark = (results.valid == Some(false)).then(|| Mark {
        rule: "The run is invalid.".into(),
        detail: reasons.join("\n"),
        messages: Vec::new(),
    });

    let mut script = add_faults(&mut recording, folder, plan)?;
    add_messages_and_values(&mut recording, folder, &results, &values)?;
    for value in values.iter().filter(|value| value.acknowledged) {
        script.push((time(value.arrived_ms), format!("{} broadcast {}", value.node, value.value)));
    }
    script.push((
        time(results.phases_ms.get("end").copied().flatten().unwrap_or(0.0)),
        "show".into(),
    ));
    script.sort_by_key(|(at, _)| *at);
    recording.script = vec![
        format!(
            "nodes {}..{} {}",
            names[0],
            names[count - 1],
            topology.map_or("none", Topology::name)
        ),
        format!("latency {}", plan.latency_ms),
    ];
    let mut clock = 0;
    for (at, command) in script {
        let pause = at.as_millis() - std::mem::replace(&mut clock, at.as_millis());
        recording.script.extend((pause > 0).then(|| format!("sleep {pause}ms")));
        recording.script.push(command);
    }
    recording.entries.sort_by_key(|entry| entry.at);
    Ok(recording)
}

fn add_faults(recording: &mut Recording, folder: &Path, plan: &Plan) -> Result<Script, String> {
    let (names, mean_ms) = (&plan.nodes, plan.latency_ms);
    let text = fs::read_to_string(folder.join("faults.jsonl"))
        .map_err(|it| format!("faults.jsonl: {it}"))?;
    let faults = match text.trim() {
        "" => FaultPlan::new(names.len(), Vec::new()),
        text => FaultPlan::from_json_with_names(text, names),
    };
    let mut state = FaultState::new(faults.map_err(|error| error.to_string())?);
    let mut script = Script::new();
    let mut wire = Wire::<()>::new(Network::new(names.len(), Latency::default(), 0));
    let mut record = |at, wire: &mut Wire<()>| {
        for event in wire.take_events() {
            if let testbed::Event::Change(change) = event {
                recording.push(at, Event::of_change(&change, names));
            }
        }
    };
    wire.set_network(Rules::default(), Latency { mean_ms, ..Latency::default() });
    record(Duration::ZERO, &mut wire);
    while let Some(next) = state.next_event() {
        let at = next - Instant::START;
        // A run's own plan names the node that was the hub.
        let changes: Vec<Change> =
            state.advance(next, || 0).into_iter().flat_map(|applied| applied.changes).collect();
        wire.follow_plan(next, &state, &changes);
        record(at, &mut wire);
        for change in changes {
            let (command, node) = match change {
                Change::Kill(it) => ("kill", it),
                Change::Restart(it) => ("start", it),
                Change::Pause(it) => ("pause", it),
                Change::Resume(it) => ("resume", it),
            };
            script.push((at, format!("{command} {}", names[node])));
        }
        script.extend(state.rules().commands(names).into_iter().map(|command| (at, command)));
    }
    Ok(script)
}

/// The recording must have its faults already.
fn add_messages_and_values(
    recording: &mut Recording,
    folder: &Path,
    results: &Results,
    values: &[Value],
) -> Result<(), String> {
    let (names, shown) = (&results.plan.nodes, facts::shown(values));
    if let ([first, .., last], true) = (shown, shown.len() < values.len()) {
        recording.head.title += &format!("; only the values {} to {}", first.value, last.value);
    }
    let (followed, mut holdings) = facts::read(folder, results, shown, &recording.entries)?;
    let kills = recording.entries.iter().filter_map(|entry| match &entry.event {
        Event::Killed { node } => Some((node.clone(), entry.at)),
        _ => None,
    });
    let kills: BTreeSet<(String, u64)> = kills.collect();
    let focus_ms = values.iter().find(|value| value.is_example).map_or(0.0, |it| it.arrived_ms);
    add_messages(recording, folder, focus_ms, |message| {
        let receiver = names.iter().position(|name| *name == message.dest);
        if let Some(node) = receiver.filter(|_| message.fate == "delivered") {
            on_delivered(&mut holdings, &followed, node, message);
        }
    })?;
    let is_killed = |node: usize, at| kills.contains(&(names[node].clone(), at));
    recording.entries.extend(holdings.into_entries(names, &followed.texts, is_killed));
    recording.head.followed = Some(followed.texts);
    Ok(())
}

/// Adds as many messages as a page can show. `observe` gets all of them.
fn add_messages(
    recording: &mut Recording,
    folder: &Path,
    focus_ms: f64,
    mut observe: impl FnMut(&Message),
) -> Result<(), String> {
    let size =
        fs::metadata(folder.join("net.jsonl")).map_err(|it| format!("net.jsonl: {it}"))?.len();
    let first_ms = if size > BYTES_MAX { focus_ms - LEAD_MS } else { f64::MIN };
    let (mut bytes, mut last_ms, mut is_partial) = (0, 0.0, false);
    for (id, message) in (1..).zip(items::<Message>(folder, "net.jsonl")?) {
        let Message {
            src,
            dest,
            sent_ms,
            ended_ms,
            r#type: kind,
            bytes: size,
            fate,
            copy,
            body,
            ..
        } = message.inspect(&mut observe)?;
        // Without its broadcast, a value would look invented.
        if !(src.starts_with('c') && kind == "broadcast") {
            if sent_ms < first_ms || bytes > BYTES_MAX {
                is_partial = true;
                continue;
            }
            last_ms = sent_ms;
        }
        // The file leaves long bodies out.
        let stub = || format!(r#"{{"type":{},… ({size} bytes)"#, serde_json::json!(kind));
        let body = body.map_or_else(stub, |body| body.get().to_owned());
        bytes += body.len() as u64 + 100;
        let event =
            Event::Sent { id, from: src, to: dest, body, copy, purpose: None, source: None };
        recording.push(time(sent_ms), event);
        if let Some(ended_ms) = ended_ms {
            let cause = serde_json::from_value::<DropReason>(fate.into());
            let event = cause.map_or(Event::Delivered { id }, |cause| Event::Dropped { id, cause });
            recording.push(time(ended_ms.max(sent_ms)), event);
        }
    }
    if is_partial {
        let [first, last] = [first_ms, last_ms].map(|ms| time(ms).as_secs_f64());
        recording.head.title += &format!("; only the messages from {first:.1} s to {last:.1} s");
        recording.push(Duration::ZERO, Event::Skipped { messages: 0, lines: 0 });
    }
    Ok(())
}

/// Tells the holdings of a message that has been delivered to a node.
fn on_delivered(holdings: &mut Holdings, followed: &Followed, node: usize, message: &Message) {
    let broadcast = || serde_json::from_str::<Broadcast>(message.body.as_ref()?.get()).ok();
    let values = match (message.src.starts_with('c'), &*message.r#type) {
        (true, "broadcast") => broadcast().map(|body| followed.indices(&[body.message])),
        (true, _) => return,
        (false, _) => message.values.as_ref().map(|values| followed.indices(values)),
    };
    holdings.on_delivered(micros(message.ended_ms.unwrap_or(message.sent_ms)), node, values);
}

/// The JSON values in a file. A missing file has none.
fn items<T: DeserializeOwned>(
    folder: &Path,
    name: &str,
) -> Result<impl Iterator<Item = Result<T, String>>, String> {
    let file = match File::open(folder.join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        file => Some(BufReader::new(file.map_err(|error| format!("{name}: {error}"))?)),
    };
    let all = file.into_iter().flat_map(|it| serde_json::Deserializer::from_reader(it).into_iter());
    Ok(all.map(move |item| item.map_err(|error| format!("{name} is damaged: {error}"))))
}

/// The set-up, whose times are negative, happens at 0.
fn micros(ms: f64) -> u64 {
    (ms * 1000.0).round() as u64
}

fn time(ms: f64) -> Duration {
    Duration::from_micros(micros(ms))
}
