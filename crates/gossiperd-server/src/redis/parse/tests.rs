use super::*;

type Words = Vec<Vec<u8>>;

/// Parses an input that arrives in pieces. A discarded command has no words.
fn parse<'a>(
    pieces: impl IntoIterator<Item = &'a [u8]>,
    is_stranger: bool,
) -> (Vec<Words>, Option<Invalid>) {
    let (mut parser, mut commands) = (Parser::default(), Vec::new());
    for piece in pieces {
        parser.buffer.extend_from_slice(piece);
        loop {
            match parser.next(is_stranger) {
                Ok(Some(Parsed::Command(command))) => {
                    commands.push(command.words().into_iter().map(<[u8]>::to_vec).collect());
                }
                Ok(Some(Parsed::Discarded)) => commands.push(Vec::new()),
                Ok(None) => break,
                Err(invalid) => return (commands, Some(invalid)),
            }
        }
        let most = if is_stranger { STRANGER_COMMAND_MAX } else { COMMAND_MAX } + 2 * HEADER_MAX;
        assert!((parser.buffer.len() + 1..=most).contains(&parser.wanted()));
        // Only an incomplete header is ever read again.
        assert!(parser.buffer.len() - parser.checked < HEADER_MAX);
    }
    (commands, None)
}

fn words(list: &[&str]) -> Words {
    list.iter().map(|word| word.as_bytes().to_vec()).collect()
}

fn array(words: &Words) -> Vec<u8> {
    inline::command(words).0.to_vec()
}

#[test]
fn arrays_and_lines_mix_and_empty_ones_are_skipped() {
    let input = b"*2\r\n$4\r\nECHO\r\n$4\r\n\r\n*1\r\n*0\r\n*-1\r\n\r\nPING\n\
                  a\"b c\" '\\'\\n' \"\\x41\\x4g\\t\" \"\"\r\n";
    let expected =
        vec![words(&["ECHO", "\r\n*1"]), words(&["PING"]), words(&["ab c", "'\\n", "Ax4g\t", ""])];
    for size in 1..=input.len() {
        assert_eq!(parse(input.chunks(size), false), (expected.clone(), None));
    }
}

#[test]
fn invalid_input_gets_its_reason() {
    let (long_line, long_name) = ("x".repeat(LINE_MAX + 1), "x".repeat(STRANGER_COMMAND_MAX + 1));
    for (input, is_stranger, reason) in [
        ("*x\r\n", false, "invalid multibulk length"),
        ("*01\r\n", false, "invalid multibulk length"),
        ("*1048577\r\n", false, "invalid multibulk length"),
        ("*11111111111111111111111111", false, "invalid multibulk length"),
        ("*1\r\n*1\r\n", false, "expected '$', got '*'"),
        ("*1\r\n$-1\r\n", false, "invalid bulk length"),
        ("*1\r\n$536870913\r\n", false, "invalid bulk length"),
        ("*1\r\n$1\r\nPING\r\n", false, "a bulk string is longer than its length says"),
        ("ECHO \"a\r\n", false, "unbalanced quotes in request"),
        ("ECHO 'a'b\r\n", false, "unbalanced quotes in request"),
        (&long_line, false, "too big inline request"),
        (&long_name, true, "too big inline request"),
        ("*11\r\n", true, "unauthenticated multibulk length"),
        ("*1\r\n$20000\r\n", true, "unauthenticated bulk length"),
    ] {
        assert_eq!(parse([input.as_bytes()], is_stranger), (vec![], Some(protocol(reason))));
    }
}

#[test]
fn what_a_browser_can_send_yields_no_command() {
    for start in [
        &b"POST / HTTP/1.1\r\n"[..],
        b"GET /socket HTTP/1.1\r\n",
        b"PUBLISH /news HTTP/1.1\r\n",
        b"PRI * HTTP/2.0\r\n",
        b"\x16\x03\x01\x02\x00\x01\n",
        b"\x00\x03\x00\x08\x21\x12\xa4\x42\n",
        b"\n\x20\x00\x01\n",
    ] {
        let pieces = [start, b"PUBLISH news hello\r\n"];
        assert_eq!(parse(pieces, false), (vec![], Some(Invalid::Foreign)));
    }
}

#[test]
fn a_command_that_is_too_large_is_skipped_without_being_kept() {
    let large = array(&vec![b"ECHO".to_vec(), vec![b'\n'; COMMAND_MAX], b"more".to_vec()]);
    let pieces = large.chunks(50_000).chain([&b"PING\r\n"[..]]);
    assert_eq!(parse(pieces, false), (vec![vec![], words(&["PING"])], None));
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }

    fn byte(&mut self) -> u8 {
        const SPECIAL: &[u8] = b"*$\r\n\r\n-0199 \"'\\x";
        if self.below(4) == 0 { self.below(256) as u8 } else { SPECIAL[self.below(SPECIAL.len())] }
    }

    fn words(&mut self) -> Words {
        let count = 1 + self.below(4);
        (0..count).map(|_| (0..self.below(12)).map(|_| self.byte()).collect()).collect()
    }
}

fn line(words: &Words) -> Vec<u8> {
    let quoted = words.iter().map(|word| format!("\"{}\" ", word.escape_ascii()));
    format!("{}\r\n", String::from_iter(quoted)).into()
}

/// Valid commands are read as they were written. Damaged ones mean the same however they are divided.
fn read_mutated(seed: u64) {
    let mut random = Random(seed);
    let commands = Vec::from_iter((0..1 + random.below(4)).map(|_| random.words()));
    let encode = |words| if random.below(2) == 0 { array(words) } else { line(words) };
    let mut input = Vec::from_iter(commands.iter().flat_map(encode));
    assert_eq!(parse(input.chunks(1 + random.below(9)), false), (commands, None), "seed {seed}");
    for _ in 0..1 + random.below(4) {
        let at = random.below(input.len());
        match random.below(4) {
            0 => input[at] = random.byte(),
            1 => _ = input.remove(at),
            2 => _ = input.splice(at..at, b"9".repeat(random.below(22))),
            _ => input.insert(at, random.byte()),
        }
    }
    let is_stranger = random.below(4) == 0;
    let in_pieces = parse(input.chunks(1 + random.below(9)), is_stranger);
    assert_eq!(in_pieces, parse([&input[..]], is_stranger), "seed {seed}");
}

#[test]
fn random_input_means_the_same_however_it_is_divided() {
    (0..2_000).for_each(read_mutated);
}
