"""Installs and removes the stacks through CloudFormation, without the CDK's CLI or bootstrap."""
