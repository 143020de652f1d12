"""Does the work of `python FILE`, in two halves: before an image is made, and in each copy."""

import atexit
import os
import sys
from contextlib import suppress
from types import CodeType, ModuleType
from typing import NoReturn

# These are slow to import, so the image has those that the program mentions.
MODULES = ("asyncio", "concurrent.futures.thread", "dataclasses", "datetime", "logging", "uuid")


class Program:
    def __init__(self, path: str) -> None:
        self.path = path
        with open(path, "rb") as file:
            self.source = file.read()
        for name in MODULES:
            if name.partition(".")[0].encode() in self.source:
                __import__(name)
        self.code: CodeType | None = None
        # Each process reports a syntax error itself.
        with suppress(Exception):
            self.code = self.compile()

    def compile(self) -> CodeType:
        return compile(self.source, self.path, "exec", dont_inherit=True)

    def run_main_thread(self) -> int:
        main = sys.modules["__main__"] = ModuleType("__main__")
        main.__file__, sys.argv = self.path, [self.path]
        sys.path.insert(0, os.path.dirname(self.path))
        try:
            exec(self.code or self.compile(), vars(main))
        except SystemExit as end:
            if end.code is None or isinstance(end.code, int):
                return end.code or 0
            print(end.code, file=sys.stderr)
            return 1
        except BaseException as error:
            entry = error.__traceback__
            while entry and entry.tb_frame.f_globals is globals():
                entry = entry.tb_next
            sys.excepthook(type(error), error.with_traceback(entry), entry)
            return 1
        return 0

    def run(self) -> NoReturn:
        sys.modules["random"].seed()
        status = self.run_main_thread()
        flush()
        sys.modules["threading"]._shutdown()
        atexit._run_exitfuncs()
        flush()
        os._exit(status)


def flush() -> None:
    for file in (sys.stderr, sys.stdout, sys.__stdout__):
        with suppress(Exception):
            if file:
                file.flush()
