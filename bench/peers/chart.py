"""The bar chart of `scripts/benchmark peers --plot`: Duramen's rate divided by the peer's, a bar for each row."""

import html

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
