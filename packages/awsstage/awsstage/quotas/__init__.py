"""An account's quotas: their values, and the services that report and enforce them."""
