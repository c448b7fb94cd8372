"""The logic behind the Lambda handlers. It uses the domain for decisions and the ports for I/O."""
