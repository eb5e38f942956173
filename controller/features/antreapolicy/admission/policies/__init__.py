"""Admission checks shared by ClusterNetworkPolicy and NetworkPolicy of crd.antrea.io.

``objects`` has the structs and ``naming`` the mutation. ``rules`` runs the other modules' checks in order.
"""
