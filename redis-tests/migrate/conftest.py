"""The fixtures of this suite."""

import pytest
from migrate import moving


@pytest.fixture
def move():
    with moving.single() as started:
        yield started


@pytest.fixture
def back():
    with moving.single(back=True) as started:
        yield started
