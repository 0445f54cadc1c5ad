"""The layer `mistakes`: what administrators and stores do wrong. Start with `run`."""
