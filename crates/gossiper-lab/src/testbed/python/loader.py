"""The text after `python -c`. It loads the bootstrap from variables of the environment."""

import sys

# No file in the current folder may stand in for a module that the bootstrap imports.
if sys.path[0] == "":
    del sys.path[0]

import os

VERSION = tuple(sys.version_info[:2])
if VERSION < (3, 9) or sys.implementation.name != "cpython":
    os.write(2, b"\0gossiper:escape runs on another interpreter than CPython 3.9 or later\n")
    os._exit(1)

early_modules = set(sys.modules)
package = sys.modules["_gossiper"] = type(sys)("_gossiper")
try:
    for name in os.environ.pop("GOSSIPER_MODULES").split():
        module = sys.modules["_gossiper." + name] = type(sys)("_gossiper." + name)
        module.__package__ = "_gossiper"
        setattr(package, name, module)
        source = os.environ.pop("GOSSIPER_MODULE_" + name.upper())
        exec(compile(source, "<gossiper " + name + ">", "exec"), vars(module))
    # A browser can copy the memory, but not a stack. So each of its copies calls `start` itself.
    is_image = sys.argv[1] == "image"
    start = package.main.prepare(early_modules)
    if not is_image:
        start()
except Exception as error:
    # The program's own errors don't get here, and it must not be blamed for the bootstrap's.
    reason = "runs on a Python that gossiper can't control: " + repr(error)[:200]
    os.write(2, b"\0gossiper:escape " + reason.encode() + b"\n")
    os._exit(1)
