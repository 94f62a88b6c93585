"""Re-exports `rig.rows` for compare.py."""

import clusters  # noqa: F401 (it puts `rig` on the path)
from rig.rows import Rows as Rows
from rig.rows import table as table
