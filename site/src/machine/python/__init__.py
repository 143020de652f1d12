"""The parts of a system that CPython for wasm lacks. They know nothing of virtual time."""
