"""A simulated AWS, built on moto, that runs ECS tasks as real local processes.

Start with ``stage``, which serves the simulated services from one endpoint. ``testing`` has the
pytest fixtures. This package doesn't depend on quorumshift.
"""
