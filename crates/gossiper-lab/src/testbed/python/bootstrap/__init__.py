"""Runs an unchanged Python program in virtual time. It needs CPython 3.9, and no package.

`scheduler` lets one thread run at a time, and asks the host for time and input when all threads
wait. `threads`, `sources`, and `streams` send the standard library's waits to the scheduler.
`proactor` does that for asyncio on Windows.
`escapes` notices what they don't cover, and `main` starts the program.

In the replay of a failure, `observer` reports the lines that `tracer` has followed, and the threads
that `census` has found. `sites` names those lines, and `waits` says what a thread is waiting for.
`outline` describes the statements of a file, and `values` shows what a statement reads.
"""
