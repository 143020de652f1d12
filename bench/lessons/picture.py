"""A small SVG picture that follows the reader's light or dark theme."""

import math
from html import escape

Point = tuple[float, float]

# On a phone, this width leaves text of 16 units about 10 pixels high.
WIDTH = 560
RADIUS = 15
# These are the light and the dark colors of the lab's reports, which suit color-blind readers.
COLORS = {
    "paper": ("#ffffff", "#161a21"),
    "ink": ("#1b1d21", "#e8eaee"),
    "gray": ("#666b74", "#a2a9b6"),
    "grid": ("#dededa", "#2c323d"),
    "blue": ("#0072b2", "#6cb8ee"),
    "green": ("#007a5e", "#4fd3a5"),
    "violet": ("#6a51c4", "#ae99ff"),
    "red": ("#c24100", "#ff9159"),
}


def toward(start: Point, end: Point, distance: float) -> Point:
    share = distance / math.dist(start, end)
    return start[0] + (end[0] - start[0]) * share, start[1] + (end[1] - start[1]) * share


def coordinates(*points: Point) -> str:
    return " ".join(f"{round(x, 1):g},{round(y, 1):g}" for x, y in points)


class Picture:
    """Later shapes cover earlier ones. The picture paints its own background, so it stays legible
    in a browser that gives an image the system's theme although the page has the other theme.
    """

    def __init__(self, height: int, title: str) -> None:
        self.height, self.title = height, title
        self.shapes: list[str] = []
        self.box((0, 0), WIDTH, height, "paper")
        self.text((WIDTH / 2, 24), title, style="bold")

    def text(self, at: Point, words: str, color: str = "ink", style: str = "") -> None:
        """Centers each line at a point, unless the style is `start` or `end`."""
        classes = f"{color} {style}".strip()
        for index, line in enumerate(words.split("\n")):
            place = f'x="{at[0]:.0f}" y="{at[1] + 5 + 20 * index:.0f}"'
            self.shapes.append(f'<text {place} class="{classes}">{escape(line)}</text>')

    def box(self, at: Point, width: float, height: float, color: str, style: str = "") -> None:
        place = f'x="{at[0]:.1f}" y="{at[1]:.0f}" width="{width:.1f}" height="{height:.0f}"'
        self.add("rect", place, color, style)

    def dot(self, at: Point, radius: float, color: str, style: str = "") -> None:
        self.add("circle", f'cx="{at[0]:.0f}" cy="{at[1]:.0f}" r="{radius}"', color, style)

    def line(self, points: list[Point], color: str, style: str = "") -> None:
        self.add("path", f'd="M{coordinates(*points)}"', color, f"line {style}")

    def cross(self, at: Point, size: float = 7) -> None:
        for rise in (size, -size):
            self.line([(at[0] - size, at[1] - rise), (at[0] + size, at[1] + rise)], "red", "thick")

    def arrow(
        self, a: Point, b: Point, color: str, style: str = "", bend: float = 0, gap: float = 18
    ) -> None:
        """Keeps `gap` away from both ends. A positive `bend` curves to the arrow's left."""
        dx, dy = b[0] - a[0], b[1] - a[1]
        control = (a[0] + dx / 2 + dy * bend, a[1] + dy / 2 - dx * bend)
        start, tip = toward(a, control, gap), toward(b, control, gap)
        x, y = toward(b, control, gap + 9)
        shaft = f'd="M{coordinates(start)}Q{coordinates(control, (x, y))}"'
        self.add("path", shaft, color, f"line {style}")
        u, v = (tip[1] - y) / 2, (x - tip[0]) / 2
        self.add("path", f'd="M{coordinates(tip, (x + u, y + v), (x - u, y - v))}z"', color, "")

    def node(self, at: Point, name: str, color: str | None, radius: float = RADIUS) -> None:
        """A node that has the value is filled with a color. A node without the value is a ring."""
        self.dot(at, radius, color or "red", "" if color else "line")
        if name:
            self.text(at, name, "paper" if color else "red", "small")

    def dead_node(self, at: Point) -> None:
        self.dot(at, RADIUS, "grid")
        self.cross(at)

    def add(self, tag: str, attributes: str, color: str, style: str) -> None:
        classes = f"{color} {style}".strip()
        self.shapes.append(f'<{tag} {attributes} class="{classes}"/>')

    def render(self) -> str:
        light, dark = (
            "".join(f".{name}{{color:{pair[theme]}}}" for name, pair in COLORS.items())
            for theme in (0, 1)
        )
        size = f'viewBox="0 0 {WIDTH} {self.height}" width="{WIDTH}" height="{self.height}"'
        lines = [
            f'<svg xmlns="http://www.w3.org/2000/svg" {size} role="img">',
            "<!-- bench/lessons/figures.py writes this file. -->",
            f"<title>{escape(self.title)}</title>",
            f"<style>{light}",
            f"@media(prefers-color-scheme:dark){{{dark}}}",
            "text,rect,circle,path{fill:currentColor}",
            "text{font:16px Helvetica,Arial,sans-serif;text-anchor:middle}",
            ".start{text-anchor:start}.end{text-anchor:end}.bold{font-weight:700}",
            ".line{fill:none;stroke:currentColor;stroke-width:2;stroke-linejoin:round}",
            ".thin{stroke-width:1}.thick{stroke-width:3}.dashed{stroke-dasharray:5 4}",
            ".small{font-size:14px}.pale{opacity:.4}</style>",
            *self.shapes,
            "</svg>\n",
        ]
        return "\n".join(lines)
