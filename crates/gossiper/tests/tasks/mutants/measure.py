#!/usr/bin/env python3
"""Measures `gossiper check`: mutates sound solutions mechanically, and lists the mutants that pass.

Each survivor must be in survivors.txt, with the reason why it is sound, and each mutant there must
pass, under each clock that is asked for. Otherwise, the exit code is 1.
"""

import argparse
import ast
import copy
import hashlib
import os
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
TASKS = ["fanout", "rounds", "failure", "hybrid"]
SOLUTIONS = {f"example-{task}": HERE.parents[4] / "examples" / f"{task}.py" for task in TASKS}
SOLUTIONS |= {f"second-{task}": HERE / f"{task}.py" for task in TASKS}
SIMPLE = (ast.Assign, ast.AugAssign, ast.Expr, ast.Delete, ast.Return, ast.Continue)


class Mutant(NamedTuple):
    name: str
    task: str
    change: str
    source: str


def expression(text):
    return ast.parse(text, mode="eval").body


def line(node):
    return ast.unparse(node).splitlines()[0]


def places(tree):
    """Every node of the syntax tree with its parent, field, and index, except annotations."""
    for field, content in ast.iter_fields(tree):
        if field not in ("annotation", "returns"):
            for index, node in (
                enumerate(content) if isinstance(content, list) else [(None, content)]
            ):
                if isinstance(node, ast.AST):
                    yield tree, field, index, node
                    yield from places(node)


def replacements(parent, field, node):
    """The operators that put other code in the place of a node."""
    if isinstance(node, SIMPLE):
        if not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
            yield "drop", ast.Pass()
    elif field in ("test", "ifs"):
        yield "negate", expression(f"not ({ast.unparse(node)})")
        yield "negate", ast.Constant(True)
    elif isinstance(node, ast.Constant) and isinstance(node.value, bool):
        yield "constant", ast.Constant(not node.value)
    elif isinstance(node, ast.Constant) and isinstance(node.value, int):
        yield from (("constant", ast.Constant(node.value + step)) for step in (-1, 1))
    elif isinstance(node, ast.Constant) and isinstance(node.value, float):
        yield from (("constant", ast.Constant(node.value * factor)) for factor in (0.5, 100))
    elif is_collection(parent, field, node):
        for part in ("[1:]", "[:-1]", "[-10:]"):
            yield "narrow", expression(f"list({ast.unparse(node)}){part}")


def is_collection(parent, field, node):
    """Whether a node is iterated over, searched, sampled, or sent as a list."""
    text = ast.unparse(node)
    if field == "iter":
        return "stdin" not in text and "events" not in text  # These never end.
    if field == "comparators":
        return isinstance(parent.ops[0], (ast.In, ast.NotIn)) and text != "body"
    if isinstance(parent, ast.keyword):
        return parent.arg in ("messages", "ids", "entries")
    if isinstance(parent, ast.Dict) and field == "values":
        key = parent.keys[parent.values.index(node)]
        return isinstance(key, ast.Constant) and key.value in ("messages", "batch")
    is_draw = isinstance(parent, ast.Call) and line(parent.func) in (
        "random.sample",
        "random.choice",
    )
    return is_draw and node is parent.args[0]


def moves(block, index):
    """A statement changes places with the next one, or leaves the end of its block."""
    node, following = block[index], block[index + 1 : index + 2]
    if (
        isinstance(node, SIMPLE)
        and following
        and isinstance(following[0], (*SIMPLE, ast.If, ast.For))
    ):
        swapped = [*block[:index], following[0], node, *block[index + 2 :]]
        yield f"`{line(node)}` below `{line(following[0])}`", swapped
    if isinstance(node, (ast.If, ast.For, ast.While, ast.With)) and not getattr(node, "orelse", []):
        shorter = copy.copy(node)
        shorter.body = node.body[:-1] or [ast.Pass()]
        moved = [*block[:index], shorter, node.body[-1], *block[index + 1 :]]
        yield f"`{line(node.body[-1])}` out of `{line(node)}`", moved


def mutants(solution):
    """All mutants of a solution, in an order that looks random but never changes."""
    tree = ast.parse(SOLUTIONS[solution].read_text())
    found = {ast.unparse(tree): None}

    def add(parent, field, content, change):
        original = getattr(parent, field)
        setattr(parent, field, content)
        found.setdefault(ast.unparse(tree), change)
        setattr(parent, field, original)

    statement = None
    for parent, field, index, node in list(places(tree)):
        statement = node if isinstance(node, ast.stmt) else statement
        block = getattr(parent, field)
        for operator, new in replacements(parent, field, node):
            content = new if index is None else [*block[:index], new, *block[index + 1 :]]
            what = "" if operator == "drop" else f"`{line(node)}` to `{line(new)}` in "
            add(parent, field, content, f"{operator} {what}`{line(statement)}`")
        if isinstance(node, ast.stmt) and not isinstance(parent, (ast.Module, ast.ClassDef)):
            for what, content in moves(block, index):
                add(parent, field, content, f"move {what}")

    seen, result = Counter(), []
    for source, change in found.items():
        if change:
            seen[change] += 1
            digest = hashlib.sha256(f"{change} {seen[change]}".encode()).hexdigest()[:6]
            result.append(Mutant(f"{solution}-{digest}", solution.split("-")[1], change, source))
    return sorted(result)


def check(gossiper, mutant, clock):
    """Returns the case or rule that a mutant fails, or None, and why it has left virtual time."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "node.py").write_text(mutant.source)
        program = [sys.executable, "--", "-S", "node.py"]
        program[:0] = ["--real-time"] * (clock == "real")
        command = [gossiper, "check", "--task", mutant.task, "--no-shrink", "--fail-fast", *program]
        # PYTHONUNBUFFERED, for example, would repair a mutant that doesn't flush.
        env = {name: it for name, it in os.environ.items() if not name.startswith("PYTHON")}
        done = subprocess.run(
            command, cwd=folder, env=env, capture_output=True, text=True, check=False
        )
    if done.returncode not in (0, 1, 2):
        sys.exit(f"{mutant.name}: {done.stderr}")
    label = "  FAIL" if done.returncode == 1 else "  skip"
    verdicts = (it for it in done.stdout.splitlines() if it.startswith(label))
    escape = done.stdout.partition("runs in real time, because ")[2].partition(".\n")[0]
    return next(verdicts).split(": ", 1)[1] if done.returncode else None, escape


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("gossiper", type=Path, help="the program, such as target/debug/gossiper")
    parser.add_argument("names", nargs="*", help="check only these mutants")
    parser.add_argument("--each", type=int, default=40, help="mutants of each solution [40]")
    parser.add_argument("--jobs", type=int, default=3, help="checks at a time [3]")
    parser.add_argument("--tries", type=int, default=1, help="real checks of a wrong survivor [1]")
    clocks = ["virtual", "real", "both"]
    parser.add_argument("--clock", choices=clocks, default="virtual", help="[virtual]")
    parser.add_argument("--print", action="store_true", help="print the mutants instead")
    args = parser.parse_intermixed_args()

    every = [mutants(solution) for solution in SOLUTIONS]
    chosen = [it[place] for place in range(args.each) for it in every if place < len(it)]
    if args.names:
        by_name = {mutant.name: mutant for some in every for mutant in some}
        if unknown := set(args.names) - by_name.keys():
            parser.error(f"there is no mutant {min(unknown)}")
        chosen = [by_name[name] for name in args.names]
    if args.print:
        for mutant in chosen:
            print(
                f"# {mutant.name}: {mutant.change}", mutant.source if args.names else "", sep="\n"
            )
        return 0

    lines = (HERE / "survivors.txt").read_text().splitlines()
    sound = {it.split()[0] for it in lines if it.startswith(tuple(SOLUTIONS))}

    def judge_by(clock, mutant):
        for _ in range(args.tries):
            failed, escape = check(args.gossiper.resolve(), mutant, clock)
            if failed or mutant.name in sound or (clock == "virtual" and not escape):
                break
        verdict = f'fails "{failed}"' if failed else "survives"
        where = f"real time, because {escape}" if escape else f"{clock} time"
        return bool(failed), f"{verdict} in {where}"

    def judge(mutant):
        chosen = clocks[:2] if args.clock == "both" else [args.clock]
        failed, verdicts = zip(*(judge_by(clock, mutant) for clock in chosen), strict=True)
        is_wrong = (mutant.name in sound) in failed
        note = ", UNLIKE survivors.txt" * is_wrong
        print(f"{mutant.name}  {mutant.change}: {'; '.join(verdicts)}{note}\n", end="", flush=True)
        return failed[0], is_wrong

    with ThreadPoolExecutor(args.jobs) as pool:
        failed, wrong = map(sum, zip(*pool.map(judge, chosen), strict=True))
    survived = len(chosen) - failed
    print(f"{len(chosen)} mutants: {failed} fail, {survived} survive, {wrong} unlike the list")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
