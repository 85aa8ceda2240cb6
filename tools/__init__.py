"""The tools of the repository. This file makes `python3 -m tools.prove` a regular package."""
