"""The suite that measures clusters."""
