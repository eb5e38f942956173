"""Paths of the resources that the project reads and writes."""

from __future__ import annotations

from dataclasses import dataclass
from urllib.parse import quote


@dataclass(frozen=True, slots=True)
class Resource:
    """One resource of one API version, and where it is served. ``group`` is empty for the core group."""

    group: str
    version: str
    plural: str

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def full_name(self) -> str:
        """``plural.group``, as kubectl takes it."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @property
    def definition(self) -> str:
        """The name of its CustomResourceDefinition; empty if it is served without one."""
        return self.full_name if self.group in (ANTREA, CLUSTER_NETWORK_POLICIES.group) else ""

    def path(self, name: str = "", namespace: str = "", subresource: str = "") -> str:
        """The collection's path, or an object's. A collection without a namespace spans all of them."""
        parts = ["/apis", self.group, self.version] if self.group else ["/api", self.version]
        if namespace:
            parts += ["namespaces", quote(namespace, safe="")]
        parts.append(self.plural)
        if name:
            parts.append(quote(name, safe=""))
        if subresource:
            parts.append(subresource)
        return "/".join(parts)


NAMESPACES = Resource("", "v1", "namespaces")
NODES = Resource("", "v1", "nodes")
PODS = Resource("", "v1", "pods")
SERVICES = Resource("", "v1", "services")
CONFIG_MAPS = Resource("", "v1", "configmaps")
SECRETS = Resource("", "v1", "secrets")
EVENTS = Resource("", "v1", "events")
GROUP_EVENTS = Resource("events.k8s.io", "v1", "events")
SERVICE_ACCOUNTS = Resource("", "v1", "serviceaccounts")
ENDPOINT_SLICES = Resource("discovery.k8s.io", "v1", "endpointslices")
SERVICE_CIDRS = Resource("networking.k8s.io", "v1", "servicecidrs")
NETWORK_POLICIES = Resource("networking.k8s.io", "v1", "networkpolicies")
# Cluster-wide policies, defined by sigs.k8s.io/network-policy-api.
CLUSTER_NETWORK_POLICIES = Resource("policy.networking.k8s.io", "v1alpha2", "clusternetworkpolicies")
ADMIN_NETWORK_POLICIES = Resource("policy.networking.k8s.io", "v1alpha1", "adminnetworkpolicies")
BASELINE_ADMIN_NETWORK_POLICIES = Resource(
    "policy.networking.k8s.io", "v1alpha1", "baselineadminnetworkpolicies"
)
LEASES = Resource("coordination.k8s.io", "v1", "leases")
SIGNING_REQUESTS = Resource("certificates.k8s.io", "v1", "certificatesigningrequests")
DAEMON_SETS = Resource("apps", "v1", "daemonsets")
STATEFUL_SETS = Resource("apps", "v1", "statefulsets")
API_SERVICES = Resource("apiregistration.k8s.io", "v1", "apiservices")
TOKEN_REVIEWS = Resource("authentication.k8s.io", "v1", "tokenreviews")
SUBJECT_ACCESS_REVIEWS = Resource("authorization.k8s.io", "v1", "subjectaccessreviews")
CUSTOM_RESOURCE_DEFINITIONS = Resource("apiextensions.k8s.io", "v1", "customresourcedefinitions")
MUTATING_WEBHOOKS = Resource("admissionregistration.k8s.io", "v1", "mutatingwebhookconfigurations")
VALIDATING_WEBHOOKS = Resource("admissionregistration.k8s.io", "v1", "validatingwebhookconfigurations")
CONTROLLER_INFOS = Resource("crd.antrea.io", "v1beta1", "antreacontrollerinfos")
AGENT_INFOS = Resource("crd.antrea.io", "v1beta1", "antreaagentinfos")

CONTROL_PLANE = "controlplane.antrea.io"
CP_NETWORK_POLICIES = Resource(CONTROL_PLANE, "v1beta2", "networkpolicies")
CP_ADDRESS_GROUPS = Resource(CONTROL_PLANE, "v1beta2", "addressgroups")
CP_APPLIED_TO_GROUPS = Resource(CONTROL_PLANE, "v1beta2", "appliedtogroups")
CP_EGRESS_GROUPS = Resource(CONTROL_PLANE, "v1beta2", "egressgroups")
CP_SUPPORT_BUNDLE_COLLECTIONS = Resource(CONTROL_PLANE, "v1beta2", "supportbundlecollections")
NODE_STATS_SUMMARIES = Resource(CONTROL_PLANE, "v1beta2", "nodestatssummaries")
LOCAL_CHANGE_REVIEWS = Resource("reachability.antrea.io", "v1alpha1", "localchangereviews")
SYSTEM_CONTROLLER_INFOS = Resource("system.antrea.io", "v1beta1", "controllerinfos")
NODE_LATENCY_STATS = Resource("stats.antrea.io", "v1alpha1", "nodelatencystats")

ANTREA = "crd.antrea.io"
TIERS = Resource(ANTREA, "v1beta1", "tiers")
CLUSTER_POLICIES = Resource(ANTREA, "v1beta1", "clusternetworkpolicies")
POLICIES = Resource(ANTREA, "v1beta1", "networkpolicies")
CLUSTER_GROUPS = Resource(ANTREA, "v1beta1", "clustergroups")
GROUPS = Resource(ANTREA, "v1beta1", "groups")
EXTERNAL_ENTITIES = Resource(ANTREA, "v1alpha2", "externalentities")
TRAFFIC_CONTROLS = Resource(ANTREA, "v1alpha2", "trafficcontrols")
NODE_LATENCY_MONITORS = Resource(ANTREA, "v1alpha1", "nodelatencymonitors")
EGRESSES = Resource(ANTREA, "v1beta1", "egresses")
EXTERNAL_IP_POOLS = Resource(ANTREA, "v1beta1", "externalippools")
IP_POOLS = Resource(ANTREA, "v1beta1", "ippools")
BGP_POLICIES = Resource(ANTREA, "v1alpha1", "bgppolicies")
TRACEFLOWS = Resource(ANTREA, "v1beta1", "traceflows")
LOCAL_TRACEFLOWS = Resource("reachability.antrea.io", "v1alpha1", "localtraceflows")
PACKET_CAPTURES = Resource(ANTREA, "v1alpha1", "packetcaptures")
PACKET_CAPTURE_FILES = Resource("reachability.antrea.io", "v1alpha1", "packetcapturefiles")
LOCAL_PACKET_CAPTURES = Resource("reachability.antrea.io", "v1alpha1", "localpacketcaptures")
SUPPORT_BUNDLE_COLLECTIONS = Resource(ANTREA, "v1alpha1", "supportbundlecollections")
FLOW_EXPORTER_DESTINATIONS = Resource(ANTREA, "v1alpha1", "flowexporterdestinations")
EXTERNAL_NODES = Resource(ANTREA, "v1alpha1", "externalnodes")

MULTICLUSTER = "multicluster.crd.antrea.io"
CLUSTER_SETS = Resource(MULTICLUSTER, "v1alpha2", "clustersets")
MEMBER_CLUSTER_ANNOUNCES = Resource(MULTICLUSTER, "v1alpha1", "memberclusterannounces")
RESOURCE_EXPORTS = Resource(MULTICLUSTER, "v1alpha1", "resourceexports")
RESOURCE_IMPORTS = Resource(MULTICLUSTER, "v1alpha1", "resourceimports")
GATEWAYS = Resource(MULTICLUSTER, "v1alpha1", "gateways")
CLUSTER_INFO_IMPORTS = Resource(MULTICLUSTER, "v1alpha1", "clusterinfoimports")
LABEL_IDENTITIES = Resource(MULTICLUSTER, "v1alpha1", "labelidentities")
# Every release of the Multi-Cluster Services CRDs serves v1alpha1, including the one that Antrea installs.
SERVICE_EXPORTS = Resource("multicluster.x-k8s.io", "v1alpha1", "serviceexports")
SERVICE_IMPORTS = Resource("multicluster.x-k8s.io", "v1alpha1", "serviceimports")
