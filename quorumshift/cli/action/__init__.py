"""The program that the GitHub action (``action.yml``) runs. It uses only the standard library."""
