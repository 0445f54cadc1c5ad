"""Coverage-guided fuzzing of the code that reads untrusted bytes, from disks and sockets.

`targets` has one function per reader: it passes the bytes to the reader, and raises only if the
reader breaks its documented behaviour. `__main__` runs one of them under atheris:

    python -m quorate_testkit.broker.fuzzing rot CORPUS... -runs=100000 -seed=1

Each finding gets a named test, and its input is added to the corpus in `tests/fuzz/corpus`.
"""
