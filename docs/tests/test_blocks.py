"""A block that moves, overwrites, or deletes data must stop at its first failure.

People paste blocks into shells and jobs that lack `set -e`, so `&&` must join the steps.
"""

import re

import pytest
from pages import ROOT

PAGES = [
    *sorted((ROOT / "docs/daemon").rglob("*.md")),
    ROOT / "docs/install.md",
]
CHANGES_DATA = re.compile(
    r"(^|&& |; )(rm|mv|cp|install|rsync|tar) "
    r"|gossiperd (backup|import|upload|leave|remove-topic) "
    r"| >>? ?(?!/dev/null|&)\S"
)
CANNOT_FAIL = re.compile(r"(export )?\w+=(?!.*\$\()")


def commands(block):
    """The block's commands, each on one line, without comments, quotes, and here-documents."""
    block = re.sub(r"<<'?(\w+)'?(.*)\n(?:.*\n)*?\1\n", r"\2\n", block)
    block = re.sub(r"'[^'\n]*'", "QUOTED", block)
    block = re.sub(r"(^| )#.*", "", block, flags=re.MULTILINE)
    lines = (line.strip() for line in block.replace("\\\n", "").splitlines())
    return [line for line in lines if line]


def unguarded_steps(block):
    """The steps after whose failure the block goes on."""
    steps = commands(block)
    if not any(CHANGES_DATA.search(step) for step in steps):
        return []
    ends = [step for step in steps[:-1] if not (step.endswith("&&") or CANNOT_FAIL.match(step))]
    return ends + [step for step in steps if ";" in step]


@pytest.mark.parametrize(
    ("block", "count"),
    [
        ("mv a b && cp c a\nsystemctl start a\n", 1),
        ("mv a b; systemctl start a\n", 1),
        ("old=$(mktemp -d)\nmv a $old\n", 1),
        ("gossiperd secret a\ncat > b <<END\none\ntwo\nEND\n", 1),
        ("data=/a\nmv $data b &&  # why\n  cat > c <<END &&\none\nEND\nstart \\\n  a\n", 0),
        ("gossiperd members\ngossiperd topics\n", 0),
    ],
)
def test_the_check_finds_steps_that_follow_a_failure(block, count):
    assert len(unguarded_steps(block)) == count


def test_no_step_runs_after_a_failed_one():
    found = [
        f"{page.relative_to(ROOT)}: {step}"
        for page in PAGES
        for block in re.findall(
            r"^ *```sh\n(.*?)^ *```", page.read_text(), re.DOTALL | re.MULTILINE
        )
        for step in unguarded_steps(block)
    ]
    assert found == []
