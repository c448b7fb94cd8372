"""The commands. Each module adds the description and the options of its commands to a parser."""
