"""The pipeline's public API for the rest of the agent."""

from __future__ import annotations

from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import Bucket, Group, Meter
from agent.datapath.pipeline.ids import ConjunctionIds, GroupNumbers
from agent.datapath.pipeline.pod_connectivity import PodConnectivity
from agent.datapath.pipeline.policy_flows import PolicyFlows
from agent.datapath.pipeline.priorities import RulePriorities
from agent.datapath.pipeline.programmer import CommitResult, FlowFailure, FlowProgrammer, ProgrammerError
from agent.datapath.pipeline.restoration import Moment, Restoration

__all__ = [
    "Bucket",
    "CommitResult",
    "ConjunctionIds",
    "Flow",
    "FlowFailure",
    "FlowProgrammer",
    "Group",
    "GroupNumbers",
    "Meter",
    "Moment",
    "PodConnectivity",
    "PolicyFlows",
    "ProgrammerError",
    "Restoration",
    "RulePriorities",
]
