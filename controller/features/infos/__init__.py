"""Maintain the AntreaControllerInfo, and an AntreaAgentInfo for every Node."""
