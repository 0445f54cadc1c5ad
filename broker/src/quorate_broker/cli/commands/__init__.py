"""The commands of `quorate`. Each is a function that takes a session and the arguments."""
