"""The commands that only a guard has, and its part of those that serve both modes."""
