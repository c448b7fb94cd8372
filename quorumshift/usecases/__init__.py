"""The logic of the Lambda functions, in terms of ports and domain alone."""
