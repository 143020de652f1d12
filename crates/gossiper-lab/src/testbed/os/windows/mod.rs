//! The side for Windows.

mod absent;
mod child;
mod poller;
mod programs;
mod shell;
mod strays;

pub(crate) use self::absent::{ForkServer, Guard, free_memory, memory, usage};
pub use self::absent::{allow_files_for, memory_below};
pub(crate) use self::child::{Child, PAUSE_REFUSAL, START_TIME_MAX};
pub(crate) use self::poller::{Poller, Reader, Writer};
pub(crate) use self::programs::{
    IGNORES_CASE, RUNS_SCRIPTS, SPLITS_SCRIPT_ARGUMENTS, start_advice,
};
pub use self::programs::{
    JAVA_FLAGS, PYTHON_NAMES, create_script, is_executable, is_installed, replace_process,
};
pub use self::shell::{
    BROWSER_OPENER, arguments, interrupts, join_program, link_folder, quote, split_program,
    stop_requests,
};
pub use self::strays::Strays;
