"""Deploys a release with blue/green, and rolls it back."""
