"""Attach the Pods that a primary CNI plugin started before Antrea was in its chain."""
