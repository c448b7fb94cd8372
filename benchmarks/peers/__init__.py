"""quorumshift beside the tools that people use today: ``make bench ARGS='--only peers'``."""
