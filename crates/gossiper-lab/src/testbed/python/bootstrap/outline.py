"""Describes the statements of a source file: their blocks, and the names that they read and write.

`observations/source.rs` describes the fields. The built-in module `_ast` stands in for `ast`,
because a file of the program may have that name.
"""

from __future__ import annotations

import _ast as ast
import linecache
import warnings
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from typing import Any

from .sites import TEXT_CHARS_MAX

# A name, followed by attributes and constant keys: `self.stats["sent"]` is ("self", "stats",
# ["sent"]).
Path = tuple[Any, ...]

SCOPES = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
BLOCKS = ("body", "handlers", "cases", "orelse", "finalbody")
KINDS = {
    **dict.fromkeys(("FunctionDef", "AsyncFunctionDef", "ClassDef"), "definition"),
    **dict.fromkeys(("If", "While", "match_case", "ExceptHandler"), "test"),
    **dict.fromkeys(("For", "AsyncFor"), "loop"),
    **dict.fromkeys(("Return", "Continue", "Break", "Raise"), "jump"),
    **dict.fromkeys(("With", "AsyncWith", "Try", "TryStar", "Match"), "frame"),
}
# The methods with which the standard containers change.
MUTATORS = {"add", "append", "appendleft", "clear", "discard", "extend", "insert", "pop", "popitem"}
MUTATORS |= {"popleft", "put", "put_nowait", "remove", "setdefault", "update"}


def parts(node: Any, skipped: tuple[str, ...] = ()) -> Iterator[Any]:
    for field in node._fields:
        content = None if field in skipped else getattr(node, field, None)
        for part in content if isinstance(content, list) else [content]:
            if isinstance(part, ast.AST):
                yield part


def walk(*nodes: Any) -> Iterator[Any]:
    for node in nodes:
        yield node
        yield from walk(*parts(node))


def path_of(node: Any) -> Path | None:
    if isinstance(node, ast.Name):
        return (node.id,)
    key = None
    if isinstance(node, ast.Subscript):
        node, key = node.value, node.slice
    elif isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "get" and node.args:
        node, key = node.func.value, node.args[0]  # type: ignore[attr-defined]
    elif isinstance(node, ast.Attribute):
        return (inner := path_of(node.value)) and (*inner, node.attr)
    if isinstance(key, ast.Constant) and type(key.value) in (str, int):
        return (inner := path_of(node)) and (*inner, [key.value])
    return None


def paths(node: Any) -> Iterator[tuple[Path, bool]]:
    """The longest paths in an expression, each with whether it is assigned or deleted."""
    is_stored = isinstance(getattr(node, "ctx", None), (ast.Store, ast.Del))
    rest: list[Any]
    if path := path_of(node):
        yield path, is_stored
        rest = node.args[1:] if isinstance(node, ast.Call) else []
    elif isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
        rest = [node.func.value, *node.args, *node.keywords]  # The name of a method is no data.
    else:
        rest = list(parts(node))
    for part in rest:
        yield from paths(part)


def fields(nodes: Iterator[Any]) -> Iterator[tuple[str, Any]]:
    """The keyword arguments and the constant keys among some expressions, with their values."""
    for node in nodes:
        if isinstance(node, ast.keyword) and node.arg:
            yield node.arg, node.value
        elif isinstance(node, ast.Dict):
            keys: list[Any] = [getattr(it, "value", None) for it in node.keys]
            yield from (it for it in zip(keys, node.values) if isinstance(it[0], str))


def changed(node: Any) -> Path | None:
    """The path of the variable or the container that an expression changes."""
    if isinstance(node, ast.Call) and getattr(node.func, "attr", "") in MUTATORS:
        node = node.func.value  # type: ignore[attr-defined]
    elif not isinstance(getattr(node, "ctx", None), (ast.Store, ast.Del)):
        return None
    while not path_of(node) and isinstance(node, (ast.Subscript, ast.Attribute, ast.Call)):
        node = next(parts(node))
    return path_of(node)


def names(path: Path, local: set[str]) -> Iterator[tuple[str, bool]]:
    """The names in a path, each with whether it outlives the call. `node.seen` only has `seen`."""
    root, *steps = path
    attributes = [it for it in steps if isinstance(it, str)]
    if root != "self" and (root in local or not attributes):
        yield root, root not in local
    yield from ((it, True) for it in attributes)


class Outline:
    def __init__(self, file: str) -> None:
        self.lines = [it.rstrip() for it in linecache.getlines(file)]
        self.statements: dict[int, dict[str, Any]] = {}
        # For each line, the first line of its statement, and the paths that the statement reads.
        self.firsts: dict[int, int] = {}
        self.paths: dict[int, list[Path]] = {}
        with suppress(Exception), warnings.catch_warnings():
            warnings.simplefilter("ignore")
            tree: Any = compile("\n".join(self.lines), file, "exec", ast.PyCF_ONLY_AST, True)
            for node in tree.body:
                self.add(node, 0, 0, set())

    def report(self) -> dict[str, Any]:
        lines = [it.expandtabs(4)[:TEXT_CHARS_MAX] for it in self.lines]
        return {"lines": lines, "statements": list(self.statements.values())}

    def begin(self, first: int, last: int, kind: str, parent: int, follows: int) -> dict[str, Any]:
        """Statements that share a line, as in `if known: return`, count as one."""
        if first not in self.firsts:
            lists: dict[str, Any] = {it: [] for it in ("reads", "writes", "state", "texts")}
            lists["fields"] = []
            place = {"first": first, "last": last, "parent": parent, "follows": follows}
            self.statements[first] = {**place, "kind": kind, "tested": None, **lists}
        statement = self.statements[self.firsts.get(first, first)]
        statement["last"] = max(statement["last"], last)
        self.firsts.update(dict.fromkeys(range(first, last + 1), statement["first"]))
        return statement

    def add(self, node: Any, parent: int, follows: int, local: set[str]) -> int:
        """Adds a statement with its blocks, and returns its first line."""
        is_text = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
        if is_text or isinstance(node, (ast.Global, ast.Nonlocal)):
            return 0
        head = list(parts(node, (*BLOCKS, "decorator_list", "annotation")))
        first: int = node.lineno if hasattr(node, "lineno") else node.pattern.lineno
        has_blocks = any(hasattr(node, it) for it in BLOCKS)
        ends = walk(*head) if has_blocks else [node]
        last = max((getattr(it, "end_lineno", first) for it in ends), default=first)
        statement = self.begin(
            first, last, KINDS.get(type(node).__name__, "plain"), parent, follows
        )
        first = follows = int(statement["first"])
        if isinstance(node, SCOPES):
            local = locals_of(node)
        else:
            self.describe(statement, node, head, local)
        for field in BLOCKS:
            block, owner = getattr(node, field, []), first
            if field == "handlers" or (field == "orelse" and self.is_elif(block)):
                for inner in block:
                    follows = self.add(inner, parent, follows, local)
                continue
            if block and field in ("orelse", "finalbody"):
                above = range(block[0].lineno, last, -1)
                words = (it for it in above if self.text(it).startswith(("else", "finally")))
                owner = next(words, first)
                self.begin(owner, owner, "label", parent, follows)
            for inner in block:
                self.add(inner, owner, 0, local)
        return first

    def text(self, number: int) -> str:
        return self.lines[number - 1].lstrip()

    def is_elif(self, block: list[Any]) -> bool:
        return any(isinstance(it, ast.If) and self.text(it.lineno)[:4] == "elif" for it in block)

    def describe(self, into: dict[str, Any], node: Any, head: list[Any], local: set[str]) -> None:
        inner = [it.target for it in walk(*head) if isinstance(it, ast.comprehension)]
        bound = {it.id for it in walk(*inner) if isinstance(it, ast.Name)}
        bound |= {it.arg for it in walk(*head) if isinstance(it, ast.arg)}
        is_update = isinstance(node, ast.AugAssign)
        found = (it for part in head for it in paths(part))
        read = [it for it, is_stored in found if is_update or not is_stored]
        for field, some in ("reads", read), ("writes", map(changed, walk(*head))):
            for path in (it for it in some if it and it[0] not in bound):
                for name, is_state in names(path, local):
                    into[field].append(name)
                    into["state"] += [name] * is_state
        self.paths.setdefault(into["first"], []).extend(it for it in read if it[0] not in bound)
        for key, value in fields(walk(*head)):
            used = [name for path, _ in paths(value) for name, _ in names(path, local)]
            into["fields"].append((key, used, any(isinstance(it, ast.Call) for it in walk(value))))
        test = getattr(node, "pattern", None)
        if isinstance(node, ast.If):
            tests = (it for it in walk(node.test) if isinstance(it, ast.Compare))
            test = next((it for it in tests if isinstance(it.ops[0], (ast.Eq, ast.In))), None)
        if test:
            constants = (it.value for it in walk(test) if isinstance(it, ast.Constant))
            into["texts"] = [it for it in constants if isinstance(it, str)]
            into["tested"] = repr(path_of(test.left)) if hasattr(test, "left") else "case"


def locals_of(scope: Any) -> set[str]:
    """The variables of a function. Those of an enclosing function outlive its calls."""
    local, shared = set(), set()
    for node in walk(scope):
        if isinstance(node, ast.arg):
            local.add(node.arg)
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            local.add(node.id)
        elif isinstance(node, (ast.Global, ast.Nonlocal)):
            shared.update(node.names)
    return local - shared


@cache
def outline_of(file: str) -> Outline:
    return Outline(file)
