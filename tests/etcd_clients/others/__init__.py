"""Applications that use other clients than the official one. test_other_clients.py runs them."""
