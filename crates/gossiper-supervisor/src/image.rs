//! The clocks and the randomness that a program gets without a system call: the vDSO, the kernel's
//! 16 random bytes, the CPU's time stamp counter, and the addresses of its memory.

use std::ops::Range;

use nix::libc;
use nix::sys::ptrace;
use nix::unistd::Pid;

use crate::calls::Outcome;
use crate::halt::{Result, escape};
use crate::node::Node;
use crate::tracee::Call;

const WORD_BYTES: u64 = 8;
const PAGE_BYTES: u64 = 4096;
/// The code of the vDSO lies within its first two pages.
const VDSO_BYTES: u64 = 2 * PAGE_BYTES;
/// The code segment of a program with 64 bits.
const USER_CS: u64 = 0x33;
/// Addresses above those that V8 chooses, and below those at which the kernel loads programs.
const MAPPINGS: Range<u64> = 0x4100_0000_0000..0x5500_0000_0000;

/// The facts about the loaded program, which `exec` replaces.
#[derive(Debug, Default)]
pub(crate) struct Image {
    vdso: Range<u64>,
    is_linked_dynamically: bool,
    /// Whether the program is written in Go, once a call has needed to know.
    pub(crate) is_go: Option<bool>,
    /// The thread of Go's runtime that is called sysmon, once it has slept.
    pub(crate) go_monitor: Option<Pid>,
    /// The monitor's sleeps since it was last roused.
    pub(crate) go_rounds: u32,
    /// Whether the program has installed a handler for SIGSEGV.
    pub(crate) handles_faults: bool,
    /// The offset in [`MAPPINGS`] of the next mapping.
    mapped: u64,
}

impl Node {
    /// Edits the auxiliary vector of a program that is about to start; see getauxval(3). A runtime that
    /// finds no vDSO there reads its clocks through system calls.
    pub(crate) fn prepare_image(&mut self) -> Result<()> {
        self.image = Image::default();
        self.descriptors.forget();
        let registers = ptrace::getregs(self.tracee.id())?;
        if registers.cs != USER_CS {
            return escape("is a program for 32 bits");
        }
        // The stack has the number of arguments, the arguments, a zero, the environment, and a zero.
        let word = |address| self.tracee.read(address).map(u64::from_le_bytes);
        let mut address = registers.rsp + WORD_BYTES * (word(registers.rsp)? + 2);
        while word(address)? != 0 {
            address += WORD_BYTES;
        }
        address += WORD_BYTES;
        loop {
            match self.tracee.read_pair(address)? {
                [libc::AT_NULL, _] => return Ok(()),
                [libc::AT_SYSINFO_EHDR, start] => {
                    self.image.vdso = start..start + VDSO_BYTES;
                    self.tracee.write_pair(address, [libc::AT_IGNORE, 0])?;
                }
                [libc::AT_RANDOM, bytes] => _ = self.fill_randomly(bytes, 16)?,
                [libc::AT_BASE, loader] => self.image.is_linked_dynamically = loader != 0,
                _ => {}
            }
            address += 2 * WORD_BYTES;
        }
    }

    /// Returns whether a thread's SIGSEGV comes from `rdtsc` or `rdtscp`, and then carries out that
    /// instruction. Go 1.19 seeds the order of its maps from this counter.
    pub(crate) fn emulate_rdtsc(&mut self, thread: Pid) -> Result<bool> {
        let mut registers = ptrace::getregs(thread)?;
        let length = match self.tracee.read_some(registers.rip, 3)[..] {
            [0x0f, 0x31, ..] => 2,
            [0x0f, 0x01, 0xf9] => {
                registers.rcx = 0;
                3
            }
            _ => return Ok(false),
        };
        // The program has found the vDSO in another way, and would compute a wrong time.
        if self.image.vdso.contains(&registers.rip) {
            return escape("reads the kernel's clock without a system call");
        }
        let ticks = self.clock.read(libc::CLOCK_MONOTONIC);
        (registers.rdx, registers.rax) = (ticks >> 32, ticks & 0xffff_ffff);
        registers.rip += length;
        ptrace::setregs(thread, registers)?;
        Ok(true)
    }

    /// Proposes an address for `mmap`, where the system insists on random addresses. OpenSSL mixes
    /// addresses of the heap into its generator, from which Node.js seeds `Math.random`.
    pub(crate) fn place_mapping(&mut self, call: Call) -> Result<Outcome> {
        let (offset, space) = (self.image.mapped, MAPPINGS.end - MAPPINGS.start);
        self.image.mapped =
            (offset + call.args()[1].min(space).next_multiple_of(PAGE_BYTES)) % space;
        // If the address is in use, the kernel chooses another.
        self.tracee.execute(call.with_arg(0, MAPPINGS.start + offset)).map(Outcome::Answer)
    }

    /// Refuses to move the program break, whose address is random, so that `malloc` uses `mmap`. A
    /// statically linked glibc can't start without the break.
    pub(crate) fn keep_break(&mut self, call: Call) -> Result<Outcome> {
        match self.image.is_linked_dynamically {
            true => self.tracee.execute(call.with_arg(0, 0)).map(Outcome::Answer),
            false => Ok(Outcome::Pass),
        }
    }
}
