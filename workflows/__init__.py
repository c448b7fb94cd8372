"""The state machines. Every stack has two, which are deployed as ``deploy`` and ``handover``.

=======================  ==================  ====================
engine                   as ``deploy``       as ``handover``
=======================  ==================  ====================
``codedeploy``, ``ecs``  ``deploy``          ``handover``
``rolling``              ``rolling.guard``   ``rolling.repair``
=======================  ==================  ====================

Calls that create a deployment or revision are sent once, and found again by their marker. Every
other call may arrive twice. A notification is a state of its own, so its failure changes nothing.
"""
