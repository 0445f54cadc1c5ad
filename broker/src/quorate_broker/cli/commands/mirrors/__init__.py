"""The subcommands of `quorate mirror`. Read next: `status`."""
