//! Unchanged Python programs in virtual time.

use super::*;

#[track_caller]
fn assert_plays(source: &str, expected: &str) {
    let script = Script::new(source);
    for program in script.programs(Clock::Virtual) {
        let trace = play(program.clone(), 1).unwrap();
        assert_eq!(summary(&trace), expected, "{:?}\n{source}", program.command());
    }
}

#[test]
fn every_way_to_wait_takes_its_time() {
    let source = "
import concurrent.futures as futures, contextlib, sched
held = threading.Lock(); held.acquire()
condition, plan = threading.Condition(), sched.scheduler()
forever = threading.Thread(target=held.acquire, daemon=True); forever.start()
def timer():
    thread = threading.Timer(5, int); thread.start(); thread.join(); assert not thread.is_alive()
for wait in (
    lambda: time.sleep(5),
    lambda: held.acquire(timeout=5),
    lambda: threading.Event().wait(5),
    lambda: threading.Semaphore(0).acquire(timeout=5),
    lambda: condition.acquire() and condition.wait_for(bool, 5),
    lambda: queue.Queue().get(timeout=5),
    lambda: queue.SimpleQueue().get(timeout=5),
    lambda: forever.join(5),
    lambda: select.select([], [], [], 5),
    lambda: futures.ThreadPoolExecutor().submit(time.sleep, 5).result(),
    lambda: plan.enter(5, 0, int) and plan.run(),
    timer,
):
    start = time.monotonic()
    with contextlib.suppress(queue.Empty): wait()
    assert 5 <= time.monotonic() - start < 5.001
";
    assert_plays(source, "60 exit code 0");
}

#[test]
fn all_clocks_agree_and_never_repeat_a_reading() {
    let source = "
import datetime, logging
time.sleep(61)
logging.Formatter.converter = time.gmtime
logging.basicConfig(format='%(asctime)s', datefmt='%T'); logging.error('')
say(f'{datetime.datetime.now(datetime.timezone.utc):%F %T}', int(time.time()), time.strftime('%S'))
say(len({time.time() for _ in range(1000)}))";
    let expected =
        "61 stderr: 08:01:01, 61 2027-01-15 08:01:01 1800000061 01, 61 1000, 61 exit code 0";
    assert_plays(source, expected);
}

#[test]
fn nodes_that_get_a_line_at_the_same_time_read_different_clocks() {
    let script = Script::new("input(); say(time.time_ns())");
    for program in script.programs(Clock::Virtual) {
        let mut host = Host::new(program, 9, 1).unwrap();
        (0..9).for_each(|node| host.start(node, None).unwrap());
        pass(&mut host, Duration::from_secs(1)).unwrap();
        (0..9).for_each(|node| host.write(node, b"now"));
        let trace = pass(&mut host, Duration::from_secs(1)).unwrap();
        let readings = trace.iter().filter_map(|(_, text)| text.parse::<u64>().ok());
        assert_eq!(std::collections::BTreeSet::from_iter(readings).len(), 9, "{trace:?}");
    }
}

#[test]
fn deadlines_of_different_turns_do_not_tie() {
    let source = "
deadlines = set()
for delay in range(50, 0, -1):
    deadlines.add(time.monotonic_ns() + delay * 10_100_000); time.sleep(0.01)
say(len(deadlines))";
    assert_plays(source, "0 50, 0 exit code 0");
}

#[test]
fn polling_slows_down_and_a_spin_lets_other_threads_run() {
    let source = "
for _ in range(1200): time.sleep(0.00001)
say('slept')
got = threading.Event()
threading.Thread(target=lambda: input() and got.set()).start()
time.sleep(8.82); start = time.time()
while not got.is_set() and time.time() - start < 0.15: pass
say(got.is_set())";
    assert_plays(source, "1 slept, 10 True, 10 exit code 0");
}

#[test]
#[cfg(unix)]
fn calls_that_do_not_block_raise_the_usual_errors() {
    let source = "
import errno
os.set_blocking(0, False)
try: os.read(0, 9)
except OSError as error: say(error.errno == errno.EAGAIN)
try: queue.SimpleQueue().get(False, 0.1)
except queue.Empty: say('empty')";
    assert_plays(source, "0 True, 0 empty, 0 exit code 0");
}

#[test]
fn as_completed_does_not_follow_the_addresses_of_futures() {
    let source = "
import asyncio, concurrent.futures as futures
async def echo(it): return it
async def main(): say(*[await it for it in asyncio.as_completed(map(echo, range(7)))])
asyncio.run(main())
done = [futures.Future() for _ in range(7)]
for number, it in enumerate(done): it.set_result(number)
say(*sorted(range(7), key=lambda at: hash(done[at])), len(list(futures.as_completed(done))))";
    assert_plays(source, "0 0 1 2 3 4 5 6, 0 0 1 2 3 4 5 6 7, 0 exit code 0");
}

#[test]
fn every_way_to_read_stdin_gets_the_lines_and_the_end() {
    for source in [
        "for line in sys.stdin: say(line.strip())",
        "while line := sys.stdin.buffer.readline(): say(line.decode().strip())",
        "say(input()); say(input()); sys.stdin.read()",
        #[cfg(unix)]
        "
import selectors
os.set_blocking(0, False)
selector = selectors.DefaultSelector(); selector.register(sys.stdin, selectors.EVENT_READ)
while selector.select() and (line := os.read(0, 99)): say(line.decode().strip())",
        "
import asyncio
async def main():
    while line := await asyncio.to_thread(sys.stdin.readline):
        await asyncio.sleep(0.5); say(line.strip())
asyncio.run(main())",
        #[cfg(unix)]
        "
import asyncio
async def main():
    loop, reader = asyncio.get_running_loop(), asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    writer, _ = await loop.connect_write_pipe(asyncio.Protocol, sys.stdout)
    async for line in reader: writer.write(line)
asyncio.run(main())",
    ] {
        assert_plays(source, "10 a, 20 b, 30 exit code 0");
    }
}

#[test]
fn a_missing_flush_shows() {
    assert_plays("for line in sys.stdin: print(line.strip())", "30 a, 30 b, 30 exit code 0");
}

#[test]
fn a_program_starts_and_ends_as_it_does_by_itself() {
    let source = "
import atexit
assert sys.stdin.mode == 'r'
say(__name__, *sys.argv, sys.path[0] == os.getcwd(), any('GOSSIPER_MOD' in it for it in os.environ))
atexit.register(print, 'last')
threading.Timer(7, say, ['awaited']).start()
threading.Thread(target=time.sleep, args=[50], daemon=True).start()
sys.exit(3)";
    assert_plays(
        source,
        "0 __main__ node.py an argument True False, 7 awaited, 7 last, 7 exit code 3",
    );
}

#[test]
fn a_traceback_has_the_same_frames_as_in_real_time() {
    let script = Script::new(
        "
import traceback
def fail(): time.sleep(-1)
thread = threading.Thread(target=fail); thread.start(); thread.join()
try: fail()
except ValueError: traceback.print_exc(); threading.Lock().release()",
    );
    for (real, bootstrapped) in
        script.programs(Clock::Real).into_iter().zip(script.programs(Clock::Virtual))
    {
        let [real, bootstrapped] = [real, bootstrapped].map(|program| {
            let mut host = host::started(program);
            host::until(&mut host, "exit code 1")
        });
        assert!(real.len() > 20, "{real:?}");
        assert_eq!(bootstrapped, real);
    }
}

#[test]
fn the_seed_fixes_the_trace_of_forked_and_spawned_nodes() {
    let script = Script::new(
        "
import logging, secrets, uuid
def work(name):
    for _ in range(20):
        time.sleep(random.choice([0, 0.1, 1]))
        random.seed()
        say(name, time.time(), uuid.uuid4(), secrets.randbits(9), random.Random().random())
for name in {f'n{it}' for it in range(9)}: threading.Thread(target=work, args=[name]).start()",
    );
    for program in script.programs(Clock::Virtual) {
        let program = program.with_races(true);
        let first = play(program.clone(), 1).unwrap();
        assert_eq!(first.len(), 181, "{first:?}");
        assert_ne!(play(program.clone(), 2).unwrap(), first);
        assert_eq!(play(program.clone(), 1).unwrap(), first);
        assert_eq!(play(program.without_forks(), 1).unwrap(), first);
    }
}

#[test]
fn races_expose_a_missing_lock_and_spare_a_program_that_has_it() {
    let source = "
values, lock = set(range(20)), LOCK
def learn():
    for value in range(20, 60):
        time.sleep(0.003)
        with lock: values.add(value)
threading.Thread(target=learn).start()
for _ in range(5):
    time.sleep(0.02)
    with lock:
        for value in values: say(value)";
    for (lock, has_races, fails) in [
        ("threading.Semaphore(9)", true, true),
        ("threading.Semaphore(9)", false, false),
        ("threading.Lock()", true, false),
    ] {
        let script = Script::new(&source.replace("LOCK", lock));
        for program in script.programs(Clock::Virtual) {
            for seed in 0..3 {
                let text = summary(&play(program.clone().with_races(has_races), seed).unwrap());
                assert_eq!(text.contains("Set changed size"), fails, "{lock}: {text}");
            }
        }
    }
}
