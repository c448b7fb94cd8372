"""What users see of the guard. Shared code asks these objects, where blue/green has its own.

=============  ==========================================================================
``messages``   the notifications; the engine supplies them
``commands``   what ``status``, ``plan`` and the preview show; the engine names the module
``execution``  an execution in ``watch``, ``history`` and the page; its data name the view
``fleet``      observes the nodes and their services for a command
``plan``       predicts the steps of a deployment
=============  ==========================================================================

All but ``messages`` belong to the layer of the commands and reports, which alone load them.
"""
