"""The charts of ratios against a peer: a bar for each row of the suite peers, and the distribution of the suite sweep."""

import collections
import html
import math
import statistics

LETTER, PLOT_WIDTH, LINE, TOP = 7, 420, 24, 44  # pixels
AHEAD, BEHIND = "#1f6fb2", "#c8551b"


def text(x: float, y: float, words: str, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {attributes}>{html.escape(words)}</text>'


def draw(bars: list[tuple[str, float]], footer: str) -> str:
    """`bars` has a label and a ratio for each bar. A label may end in ", against PEER"; a peer of all bars moves to the title."""
    peers = {label.partition(", against ")[2] for label, _ in bars}
    peer = peers.pop() if len(peers) == 1 else "the peer"
    labels = [label.removesuffix(f", against {peer}") for label, _ in bars]
    left = 24 + LETTER * max(map(len, labels), default=0)
    scale = PLOT_WIDTH / max([1.0] + [ratio for _, ratio in bars])
    width, bottom = left + PLOT_WIDTH + 20, TOP + LINE * len(bars)
    title = f"Duramen's rate against {peer} (longer is faster)"
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{bottom + 48}" font-family="sans-serif" font-size="13">',
             '<rect width="100%" height="100%" fill="white"/>', text(12, 24, title, 'font-size="15" font-weight="bold"')]
    for index, (label, (_, ratio)) in enumerate(zip(labels, bars)):
        y, length = TOP + LINE * index, ratio * scale
        inside = length > 8 * LETTER
        parts += [text(left - 10, y + 14, label, 'text-anchor="end"'),
                  f'<rect x="{left}" y="{y}" width="{length:.1f}" height="{LINE - 5}" fill="{AHEAD if ratio >= 1 else BEHIND}"/>',
                  text(left + 6 + (0 if inside else length), y + 14, f"{ratio:.2f} ×", 'fill="white"' if inside else "")]
    parts += [f'<path d="M{left + scale:.1f} {TOP - 6}V{bottom + 2}" stroke="black" stroke-dasharray="4 3"/>',
              text(left + scale, bottom + 16, f"{peer} = 1", 'text-anchor="middle"'),
              text(12, bottom + 38, footer, 'font-size="11" fill="#555"'), "</svg>\n"]
    return "\n".join(parts)


def draw_distribution(ratios: list[float], title: str, footer: str) -> str:
    """A histogram with three bars for each doubling. The outer bars also count all that lies beyond them."""
    lowest, highest, bar, left, bottom, height = -15, 11, 26, 30, 280, 200
    counts = collections.Counter(min(max(math.floor(3 * math.log2(ratio)), lowest), highest) for ratio in ratios)
    mean = statistics.geometric_mean(ratios or [1])

    def across(step: float) -> float:
        return left + bar * (min(max(step, lowest), highest + 1) - lowest)

    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{across(highest + 1) + left}" height="{bottom + 52}" '
             'font-family="sans-serif" font-size="13">', '<rect width="100%" height="100%" fill="white"/>',
             text(12, 24, f"{title}, in {len(ratios)} measurements (right is better)", 'font-size="15" font-weight="bold"')]
    for step, count in sorted(counts.items()):
        length = height * count / max(counts.values())
        parts += [f'<rect x="{across(step) + 1}" y="{bottom - length:.1f}" width="{bar - 2}" height="{length:.1f}" '
                  f'fill="{AHEAD if step >= 0 else BEHIND}"/>',
                  text(across(step + 0.5), bottom - length - 4, str(count), 'text-anchor="middle" font-size="11"')]
    for step in range(lowest, highest + 2, 3):
        label = f"1/{2 ** (-step // 3)}" if step < 0 else str(2 ** (step // 3))
        parts.append(text(across(step), bottom + 18, {lowest: "less", highest + 1: "more"}.get(step, label), 'text-anchor="middle"'))
    parts += [f'<path d="M{left} {bottom}H{across(highest + 1)}" stroke="black"/>',
              f'<path d="M{across(3 * math.log2(mean)):.1f} {TOP + 8}V{bottom}" stroke="black" stroke-dasharray="4 3"/>',
              text(across(3 * math.log2(mean)), TOP + 4, f"geometric mean {mean:.2f}", 'text-anchor="middle"'),
              text(12, bottom + 42, footer, 'font-size="11" fill="#555"'), "</svg>\n"]
    return "\n".join(parts)
