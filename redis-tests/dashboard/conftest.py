"""The browser that all tests of this suite share."""

import os
import shutil
import sys

import pytest
from lib import ROOT
from lib.downloads import Downloads, install


@pytest.fixture(scope="module")
def browser():
    install("chromium")
    Downloads("dashboard").make_importable("playwright==1.66.1")
    sys.path.append(str(ROOT / "clients/python/src"))
    from playwright.sync_api import sync_playwright
    with sync_playwright() as playwright:
        # Chromium's sandbox does not work as root.
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-quic"],
                                             chromium_sandbox=os.geteuid() != 0)
        yield browser
        browser.close()
