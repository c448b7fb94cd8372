"""Installs and removes the guard through CloudFormation, without the CDK's command or bootstrap."""
