"""The ``selftest`` command lines that these tests run.

tests/rehearsal/commands/test_every_verb.py imports them to check that every option is tested.
"""

WITH_OPTIONS = (
    "selftest --quick --yes --image {image} --subnet {subnet} --report out.md --output json "
    "--region us-east-1 --profile tester --debug"
)
BLUE_GREEN = "selftest --yes --engine {engine}"
CLEAN = "selftest --clean --yes"
