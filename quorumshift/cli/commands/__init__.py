"""The CLI's commands. Each module adds its commands' options to a parser, and implements them."""
