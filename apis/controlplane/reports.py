"""The batch API with which agents report the realization of many policies in one request.

``POST PATH?nodeName=N`` takes a JSON array of `PolicyReport`. If a controller responds with 404 or 403, the
agent sends one NetworkPolicyStatus for each policy instead, as upstream's agents do (Antrea v2.7).
"""

from typing import Final

import msgspec

PATH: Final = "/agentreports"


class PolicyReport(msgspec.Struct, array_like=True, frozen=True):
    """A node's report on one policy, by uid. ``failure`` says why it is not realized."""

    policy: str
    generation: int
    failure: str = ""
