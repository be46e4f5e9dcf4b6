"""Figures and tables as the page shows them."""

from collections.abc import Iterable, Sequence
from math import floor, log10
from statistics import median


def rounded(value: float) -> str:
    """With two significant digits."""
    value = float(f"{value:.1e}")
    return f"{value:,.{max(0, 1 - floor(log10(abs(value))))}f}" if value else "0"


def figure(rounds: Sequence[float]) -> str:
    return rounded(median(rounds))


def ratio(rounds: Sequence[float], others: Sequence[float]) -> str:
    """The median of the ratios in each round."""
    return figure([one / other for one, other in zip(rounds, others, strict=True)]) + "x"


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    first, *others = ("| " + " | ".join(cells) + " |\n" for cells in [head, *rows])
    return first + "|---|" + "---:|" * (len(head) - 1) + "\n" + "".join(others)
