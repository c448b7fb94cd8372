"""The guard of rolling deployments. The engine ``rolling`` wires and provisions it.

==============  ==============================================================================
``decisions``   what to do next; pure
``store``       the table
``records``     applies an event to the stored state, and sends the services back
``fleet``       reads and updates the ECS services
``images``      reads their versions, and pins a tag
``fitness``     whether ECS can deploy them one node at a time
``loop``        observes, decides and acts
``starting``    begins a deployment
``reconciler``  guards the cluster while no execution does
``commands``    reads for ``status`` and ``plan``, and does ``stop``
``overruling``  does ``unlock`` and ``pause``
``views``       messages, and what the commands and the page show
==============  ==============================================================================
"""
