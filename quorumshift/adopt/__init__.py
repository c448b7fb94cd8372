"""Drafts a ``quorumshift.toml`` for ``quorumshift init``.

For an existing ECS service, ``reading`` fetches its settings, ``recognition`` identifies the
server, and ``obstacles`` lists what must change first. ``drafting`` then generates the file.
"""
