"""The dependency rules of the workspace, and their check: see scripts/check-layers."""
