"""Re-exports `rig.peer` for compare.py."""

import clusters  # noqa: F401 (it puts `rig` on the path)
from rig.peer import find as find
