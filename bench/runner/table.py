"""The table of results."""

import statistics

DISTURBED = 40  # per cent of a core used by others, above which a run is repeated and a row marked


class Row:
    """One line of the table."""

    def __init__(self, name, what, ours, peer, value, target, least=True, note="", unit="x"):
        self.name, self.what, self.ours, self.peer = name, what, ours, peer
        self.value, self.target, self.least, self.note, self.unit = value, target, least, note, unit

    def passes(self):
        return self.value >= self.target if self.least else self.value <= self.target


def count(number):
    return f"{number:,.0f}"


def milliseconds(nanoseconds):
    return f"{nanoseconds / 1e6:.2f} ms"


def median(results, key=lambda result: result["operations_per_second"]):
    return statistics.median(key(result) for result in results)


def table_lines(rows, markdown):
    """Cells of each row; the heading comes first."""
    cells = [["row", "what", "Duramen", "peer", "ratio", "target", "", "note"]]
    for row, others in rows:
        sign = ">=" if row.least else "<="
        number = "{:,.2f}" if row.unit in ("x", "ms", "s") else "{:,.0f}"
        note = row.note
        if others > DISTURBED:
            note += f"{'; ' if note else ''}others used {others:.0f} % of a core"
        cells.append([row.name, row.what, row.ours, row.peer, f"{number.format(row.value)} {row.unit}",
                      f"{sign} {number.format(row.target)} {row.unit}",
                      "PASS" if row.passes() else "short", note])
    if markdown:
        lines = ["| " + " | ".join(line) + " |" for line in cells]
        lines.insert(1, "|" + "---|" * len(cells[0]))
        return lines
    widths = [max(len(line[i]) for line in cells) for i in range(len(cells[0]))]
    return ["  ".join(cell.ljust(width) for cell, width in zip(line, widths)).rstrip() for line in cells]
