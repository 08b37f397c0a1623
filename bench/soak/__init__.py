"""A long run of three nodes at real size (docs/RELIABILITY.md)."""
