"""TODO"""

INIT = "init --observe"
