"""Runs the long checks of register.toml, and writes the index of the evidence. README.md is the guide."""
