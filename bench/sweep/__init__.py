"""The sweep over all commands: `scripts/benchmark sweep`."""
