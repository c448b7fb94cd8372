"""Service Quotas, and the usage that counts against each quota."""
