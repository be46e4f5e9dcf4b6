"""What the suites share; ../README.md lists the modules. Except for `plugin`, they need only the standard library."""

import os
import random
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
THIRD_PARTY = ROOT / "redis-tests" / "third-party"
# The server under test.
BINARY = Path(os.environ.get("HOLDFAST_BIN", ROOT / "target" / "release" / "holdfast")).absolute()
SEED = int(os.environ.get("TEST_SEED") or random.randrange(1 << 32))
SIZE = os.environ.get("TEST_SIZE") or "full"
if SIZE not in ("short", "full", "long"):
    raise SystemExit(f"TEST_SIZE must be short, full or long, not {SIZE}")
IS_SHORT, IS_LONG = SIZE == "short", SIZE == "long"
