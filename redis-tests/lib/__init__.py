"""What the suites share; ../README.md lists the modules. Needs only the standard library."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
THIRD_PARTY = ROOT / "redis-tests" / "third-party"
# The server under test.
BINARY = Path(os.environ.get("HOLDFAST_BIN", ROOT / "target" / "release" / "holdfast")).absolute()
