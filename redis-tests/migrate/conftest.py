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


@pytest.fixture(params=[False, True], ids=["to holdfast", "back"])
def either(request):
    with moving.single(back=request.param) as started:
        yield started
