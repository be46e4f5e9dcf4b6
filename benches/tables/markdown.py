"""Figures and tables as the page shows them."""

from collections.abc import Iterable, Sequence
from math import floor, log10
from statistics import mean, median


def rounded(value: float, digits: int = 2) -> str:
    """With so many significant digits."""
    value = float(f"{value:.{digits - 1}e}")
    return f"{value:,.{max(0, digits - 1 - floor(log10(abs(value))))}f}" if value else "0"


def figure(rounds: Sequence[float]) -> str:
    """For a latency, which one stall of the machine can multiply."""
    return rounded(median(rounds))


def average(rounds: Sequence[float]) -> str:
    """For a rate. If the machine alternates between two speeds, the medians of two servers could be of different
    speeds, while their means contain the same share of each."""
    return rounded(mean(rounds), 3)


def ratio(shown: str, *others: str) -> str:
    """To the largest of `others`. It takes the figures as the table shows them, so a reader gets the same result."""
    first, *rest = (float(text.replace(",", "")) for text in (shown, *others))
    return f"{first / max(rest):.2f}x"


def compared(*sides: Sequence[float]) -> list[str]:
    """The average of the rounds of each side, and then their `ratio`."""
    shown = [average(rounds) for rounds in sides]
    return [*shown, ratio(*shown)]


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    first, *others = ("| " + " | ".join(cells) + " |\n" for cells in [head, *rows])
    return first + "|---|" + "---:|" * (len(head) - 1) + "\n" + "".join(others)
