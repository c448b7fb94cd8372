"""quorumshift beside the tools in use today: ``make bench ARGS='--only peers'``."""
