"""These modules decide which rows, files and snapshots a table gives up. None performs I/O."""
