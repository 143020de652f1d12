//! The files that the node has loaded: their tables for walking a stack, and the program's lines.

use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;

use gimli::{
    BaseAddresses, CfaRule, Dwarf, EhFrame, EhFrameHdr, EndianSlice, LittleEndian, RegisterRule,
    UnwindContext, UnwindSection as _, X86_64,
};
use nix::unistd::Pid;
use object::read::elf::ElfFile64;
use object::{Object as _, ObjectSection as _, ObjectSegment as _, ReadCache};
use serde::Serialize;

use crate::tracee::{Call, Tracee};

/// A walk ends after this many calls.
const CALLS_MAX: usize = 200;
const WORD_BYTES: u8 = 8;

type Slice<'a> = EndianSlice<'a, LittleEndian>;

/// The code of a file in the node's memory. A file may also be mapped as data, and at any address: to name the frames of
/// a backtrace, Rust maps the program and the C library a second time.
pub(super) struct Mapping {
    addresses: Range<u64>,
    /// The position of the first address in the file.
    offset: u64,
    file: ReadCache<File>,
    is_program: bool,
}

impl Mapping {
    pub(super) fn all(process: Pid) -> Option<Vec<Self>> {
        let maps = fs::read(format!("/proc/{process}/maps")).ok()?;
        Self::listed(process, &String::from_utf8_lossy(&maps))
    }

    /// See `/proc/pid/maps` in proc(5).
    fn listed(process: Pid, maps: &str) -> Option<Vec<Self>> {
        // This link still opens the program if a new build has replaced its file.
        let link = format!("/proc/{process}/exe");
        let program = fs::read_link(&link).ok()?;
        let number = |text: &str| u64::from_str_radix(text, 16).ok();
        let open = |line: &str| {
            let mut fields = line.split(' ');
            let (start, end) = fields.next()?.split_once('-')?;
            fields.next().filter(|permissions| permissions.contains('x'))?;
            let (addresses, offset) = (number(start)?..number(end)?, number(fields.next()?)?);
            let path = &line[line.find('/')?..];
            let is_program = program.to_string_lossy() == path;
            let path = Path::new(if is_program { link.as_str() } else { path });
            let file = path.is_file().then(|| File::open(path))?.ok()?;
            Some(Self { addresses, offset, file: ReadCache::new(file), is_program })
        };
        Some(maps.lines().filter_map(open).collect())
    }
}

/// A mapping that is a program or a library.
pub(super) struct Binary<'a> {
    mapping: &'a Mapping,
    elf: ElfFile64<'a, object::LittleEndian, &'a ReadCache<File>>,
    /// The distance from an address in the file to that address in the node.
    bias: u64,
}

/// The registers that a walk needs: the instruction, the stack pointer, and the frame pointer.
#[derive(Clone, Copy)]
struct Registers {
    rip: u64,
    rsp: u64,
    rbp: u64,
}

impl<'a> Binary<'a> {
    pub(super) fn parse(mapping: &'a Mapping) -> Option<Self> {
        let elf = ElfFile64::parse(&mapping.file).ok()?;
        let Mapping { addresses, offset, .. } = mapping;
        let end = offset + (addresses.end - addresses.start);
        // A mapping begins and ends with a whole page, which may also hold parts of the segments with data.
        let code = elf.segments().find(|segment| {
            let (start, length) = segment.file_range();
            segment.permissions().executable() && start < end && *offset < start + length
        })?;
        let in_node = addresses.start.wrapping_sub(*offset).wrapping_add(code.file_range().0);
        Some(Self { mapping, bias: in_node.wrapping_sub(code.address()), elf })
    }

    pub(super) fn is_program(&self) -> bool {
        self.mapping.is_program
    }

    /// The address of a section in the node, and its bytes. A compressed section counts as missing.
    fn section(&self, name: &str) -> Option<(u64, &'a [u8])> {
        let section = self.elf.section_by_name(name)?;
        let data = section.compressed_data().ok()?;
        let is_plain = data.format == object::CompressionFormat::None;
        is_plain.then_some((section.address().wrapping_add(self.bias), data.data))
    }

    /// Returns `None` for a program without debug information.
    pub(super) fn lines(&self) -> Option<Lines<'a>> {
        self.section(".debug_line")?;
        let load = |id: gimli::SectionId| {
            let (_, bytes) = self.section(id.name()).unwrap_or_default();
            gimli::Result::Ok(Slice::new(bytes, LittleEndian))
        };
        let context = addr2line::Context::from_dwarf(Dwarf::load(load).ok()?).ok()?;
        Some(Lines { context, bias: self.bias })
    }

    /// The registers of the function that has called the one at `rip`, by the table `.eh_frame`.
    fn caller(&self, tracee: &Tracee, callee: Registers) -> Option<Registers> {
        let (table_at, table) = self.section(".eh_frame")?;
        let (index_at, index) = self.section(".eh_frame_hdr")?;
        let bases = BaseAddresses::default().set_eh_frame(table_at).set_eh_frame_hdr(index_at);
        let index = EhFrameHdr::new(index, LittleEndian).parse(&bases, WORD_BYTES).ok()?;
        let (table, mut context) = (EhFrame::new(table, LittleEndian), UnwindContext::new());
        let find = EhFrame::cie_from_offset;
        let row = index
            .table()?
            .unwind_info_for_address(&table, &bases, &mut context, callee.rip, find)
            .ok()?;
        let rsp = match *row.cfa() {
            CfaRule::RegisterAndOffset { register: X86_64::RSP, offset } => {
                callee.rsp.checked_add_signed(offset)?
            }
            CfaRule::RegisterAndOffset { register: X86_64::RBP, offset } => {
                callee.rbp.checked_add_signed(offset)?
            }
            _ => return None,
        };
        let saved = |register| match row.register(register)? {
            RegisterRule::Offset(offset) => {
                tracee.read(rsp.checked_add_signed(offset)?).ok().map(u64::from_le_bytes)
            }
            _ => None,
        };
        // The address of the return may belong to the next line, so this takes the last byte of the call.
        let rip = saved(X86_64::RA)?.checked_sub(1)?;
        Some(Registers { rip, rsp, rbp: saved(X86_64::RBP).unwrap_or(callee.rbp) })
    }
}

/// An address in each function that a waiting thread is in, the innermost first.
pub(super) fn walk(binaries: &[Binary<'_>], tracee: &Tracee, call: &Call) -> Vec<u64> {
    let caller = |callee: &Registers| {
        let binary = binaries.iter().find(|it| it.mapping.addresses.contains(&callee.rip))?;
        binary.caller(tracee, *callee)
    };
    let (rip, rsp) = call.place();
    let innermost = Registers { rip, rsp, rbp: call.frame_pointer() };
    let calls = std::iter::successors(Some(innermost), caller);
    calls.take(CALLS_MAX).map(|registers| registers.rip).collect()
}

/// A function, and the line that it has reached.
#[derive(Serialize)]
pub(super) struct Frame {
    function: String,
    file: String,
    line: u32,
}

/// The debug information of the program.
pub(super) struct Lines<'a> {
    context: addr2line::Context<Slice<'a>>,
    bias: u64,
}

impl Lines<'_> {
    /// The frames at an address of the node, the innermost first. Inlined functions make several of them.
    pub(super) fn at(&self, address: u64) -> Vec<Frame> {
        let found = self.context.find_frames(address.wrapping_sub(self.bias)).skip_all_loads();
        let Ok(mut found) = found else { return Vec::new() };
        let describe = |frame: addr2line::Frame<'_, Slice<'_>>| {
            let function = frame.function.and_then(|name| Some(name.demangle().ok()?.into_owned()));
            let location = frame.location?;
            let (file, line) = (location.file?.to_owned(), location.line?);
            Some(Frame { function: function.unwrap_or_default(), file, line })
        };
        std::iter::from_fn(|| found.next().ok()?).filter_map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use object::ObjectSymbol as _;

    use super::*;

    fn landmark() {}

    #[test]
    fn a_second_mapping_of_a_file_does_not_move_its_code() {
        let maps = fs::read_to_string("/proc/self/maps").unwrap();
        let paths = maps.lines().filter_map(|line| Some(&line[line.find('/')?..]));
        let copies: String =
            paths.map(|path| format!("1000-2000 r--p 00000000 00:00 1  {path}\n")).collect();
        let mappings = Mapping::listed(Pid::this(), &(copies + &maps)).unwrap();
        let binaries: Vec<_> = mappings.iter().filter_map(Binary::parse).collect();
        assert!(binaries.len() > 1, "{maps}");
        for binary in &binaries {
            let (code, _) = binary.section(".text").unwrap();
            assert!(binary.mapping.addresses.contains(&code), "{code:x} in {maps}");
        }
        let program = binaries.iter().find(|binary| binary.is_program()).unwrap();
        let mut symbols = program.elf.symbols();
        let symbol = symbols.find(|it| it.name().is_ok_and(|name| name.contains("landmark")));
        assert_eq!(symbol.unwrap().address() + program.bias, landmark as fn() as usize as u64);
    }
}
