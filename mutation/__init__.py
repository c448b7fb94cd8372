"""``make mutants``: changes the product in small ways, and tells which of them no test notices.

It forks each mutant from collected tests, selects tests by line, and names a mutant by its text.
mutmut skips decorated functions and numbers its mutants; cosmic-ray restarts the tests for each.
"""
