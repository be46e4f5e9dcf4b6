"""Runs the recipes of the manual from the built packages, on three nodes.

A recipe is a code block with a title. shop/ has the application's own code, which records each sale.
"""

import pytest
from lib.downloads import Downloads
from recipes.deployment import Deployment, install


@pytest.fixture(scope="session")
def installed():
    downloads = Downloads("recipes")
    with downloads.scratch:
        yield install(downloads)


@pytest.fixture
def shop(installed, cluster):
    cluster.wait_for_followers()
    with Deployment(*installed, cluster) as shop:
        yield shop
        shop.assert_no_lock()
