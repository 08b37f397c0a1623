"""The soak's chart: a panel for each measure over the same minutes, with a line for each event."""

import math
from collections.abc import Mapping, Sequence

WIDTH, LEFT, RIGHT, TOP, PANEL, SPACING = 900, 60, 880, 110, 110, 150


def draw(path: str, panels: Mapping[str, Sequence[tuple[float, float]]], events: Sequence[tuple[float, str]]) -> None:
    """Points and events begin with their minute. A heading that ends in "(log scale)" gets such a scale."""
    minutes = max(points[-1][0] for points in panels.values())
    bottom = TOP + SPACING * (len(panels) - 1) + PANEL

    def across(minute: float) -> float:
        return LEFT + (RIGHT - LEFT) * minute / minutes

    lines = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {bottom + 30}" font-family="sans-serif" '
             'font-size="12" fill="#222">', '<rect width="100%" height="100%" fill="white"/>']
    for number, (minute, event) in enumerate(events):
        x, y = across(minute), 16 + 15 * (number % 5)
        lines.append(f'<path d="M{x:.0f} {y - 10}V{bottom}" stroke="#bbb" stroke-dasharray="3"/>'
                     f'<text x="{x + 4:.0f}" y="{y}">{event}</text>')
    for number, (heading, points) in enumerate(panels.items()):
        top, most = TOP + SPACING * number, max(value for _, value in points)
        if heading.endswith("(log scale)"):
            ticks = [10.0**power for power in range(max(1, math.ceil(math.log10(most))) + 1)]
            heights = [math.log10(max(value, 1)) / (len(ticks) - 1) for _, value in points]
        else:
            step = min(step for digit in (1, 2, 5, 10) if (step := digit * 10.0**math.floor(math.log10(most / 4))) >= most / 4)
            ticks = [step * i for i in range(math.ceil(most / step) + 1)]
            heights = [value / ticks[-1] for _, value in points]
        lines.append(f'<text x="{LEFT}" y="{top - 8}" font-weight="bold">{heading}</text>')
        for i, tick in enumerate(ticks):
            y = round(top + PANEL * (1 - i / (len(ticks) - 1)))
            lines.append(f'<path d="M{LEFT} {y}H{RIGHT}" stroke="#e4e4e4"/>'
                         f'<text x="{LEFT - 6}" y="{y + 4}" text-anchor="end">{tick:,g}</text>')
        line = " ".join(f"{across(minute):.0f},{top + PANEL * (1 - height):.0f}" for (minute, _), height in zip(points, heights))
        lines.append(f'<polyline points="{line}" fill="none" stroke="#0b6fa4" stroke-width="1.5"/>')
    for minute in range(0, int(minutes) + 1, 10 if minutes > 20 else 1):
        lines.append(f'<text x="{across(minute):.0f}" y="{bottom + 18}" text-anchor="middle">{minute} min</text>')
    with open(path, "w", encoding="utf-8") as file:
        file.write("\n".join(lines) + "\n</svg>\n")
