"""Validate ClusterSets and MemberClusterAnnounces. The functions raise Denied."""

from __future__ import annotations

from apis.multicluster import names
from client.resources import CLUSTER_SETS, MEMBER_CLUSTER_ANNOUNCES, SERVICE_ACCOUNTS
from multicluster.admission.review import PRECONDITION_FAILED, Namespace, Object, Review, metadata, require


async def validate_cluster_set(leader: Namespace | None, member: Namespace | None, review: Review) -> None:
    namespace = next(
        (each for each in (leader, member) if each and each.name == review.request.namespace), None
    )
    if namespace is None:
        return
    if review.new and review.old:
        old, new = (each.get("spec", {}).get("clusterID") for each in (review.old, review.new))
        require(not old or old == new, "the field 'clusterID' is immutable")  # v1alpha1 had no such field
        require(
            _leader_id(review.old) == _leader_id(review.new),
            "the field 'clusterID' of the leader is immutable",
        )
    elif review.new:
        require(_leader_id(review.new), "spec.leaders must have an entry with the leader's clusterID")
        # For the same name, the API server's AlreadyExists is the more useful error.
        others = {each["metadata"]["name"] for each in await namespace.items(CLUSTER_SETS)} - {
            review.request.name
        }
        require(not others, "multiple ClusterSets in a Namespace are not allowed", PRECONDITION_FAILED)
    elif namespace is leader:
        members = sorted(
            each.get("clusterID", "") for each in await namespace.items(MEMBER_CLUSTER_ANNOUNCES)
        )
        require(
            not members,
            f"the ClusterSet still has members ({', '.join(members)}): run antctl mc leave in each, or "
            "delete the MemberClusterAnnounce of a cluster that no longer exists",
            PRECONDITION_FAILED,
        )


def _leader_id(cluster_set: Object) -> str:
    return str((cluster_set.get("spec", {}).get("leaders") or [{}])[0].get("clusterID", ""))


async def validate_announce(leader: Namespace, controller: tuple[str, str], review: Review) -> None:
    """``controller`` is the Namespace and name of this process's ServiceAccount."""
    new, old = review.new, review.old
    namespace, account = review.account
    if not new and namespace != leader.name:
        return  # an administrator evicts a member, or the Namespace is being deleted
    if not old or review.account != controller:
        user, cluster_id = review.request.user.name, (new or old).get("clusterID")
        require(account, f'user "{user}" cannot announce a member: use a member token', 400)
        require(namespace == leader.name, f'ServiceAccount "{user}" is not in Namespace "{leader.name}"')
        require(
            cluster_id and cluster_id == await leader.member_id(review),
            f'ClusterID "{cluster_id}" is not permitted for ServiceAccount "{account}" '
            f"(expected {names.CLUSTER_ID} annotation to match)",
        )
    if not old:
        await _validate_new_member(leader, new)
    elif new:
        same_set = all(new.get(key) == old.get(key) for key in ("clusterSetID", "leaderClusterID"))
        require(same_set, "ClusterSet ID or Leader Cluster ID cannot be changed")
        require(new.get("clusterID") == old.get("clusterID"), "ClusterID cannot be changed")


async def _validate_new_member(leader: Namespace, announce: Object) -> None:
    cluster_sets, cluster_id = await leader.items(CLUSTER_SETS), announce["clusterID"]
    require(cluster_sets, f"no ClusterSet found in Namespace {leader.name}", PRECONDITION_FAILED)
    require(announce.get("clusterSetID") == cluster_sets[0]["metadata"]["name"], "Unknown ClusterSet ID")
    require(
        announce.get("leaderClusterID") == _leader_id(cluster_sets[0]),
        "Leader cluster ID in the MemberClusterAnnounce does not match that in the ClusterSet",
    )
    name = names.announce_name(cluster_id)
    require(announce["metadata"]["name"] == name, f'MemberClusterAnnounce name must be "{name}"')
    bound = [
        metadata(each, "annotations").get(names.CLUSTER_ID, "")
        for each in await leader.items(SERVICE_ACCOUNTS)
    ]
    require(
        not any(names.cluster_ids_conflict(cluster_id, other) for other in bound),
        f'ClusterID "{cluster_id}" conflicts with an existing member\'s ClusterID',
    )
