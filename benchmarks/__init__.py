"""The benchmarks that ``make bench`` runs. See ``README.md`` in this folder."""
