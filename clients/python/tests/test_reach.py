"""Writes that too few nodes confirm."""

import pickle

import pytest
from cluster import Cluster

from gossiper import BatchReceipt, GossiperError, ReachError, Receipt


@pytest.mark.parametrize("option", ["reach", "zones"])
def test_a_missed_reach_raises_and_the_write_is_stored_once(cluster: Cluster, option: str) -> None:
    topic = cluster.client(cluster.node("--zone=eu")).topic("t")
    ids = []
    for method, *arguments in [
        ("publish", "a"),
        ("publish_batch", ["b", "c"]),
        ("set", "k", "v"),
        ("remove", "k"),
        ("restore", "k"),
    ]:
        with pytest.raises(ReachError, match=f"is stored at .*met {option}=2") as caught:
            getattr(topic, str(method))(*arguments, **{option: 2}, reach_timeout=0.01)
        receipt = caught.value.receipt
        assert not receipt.reached
        ids += receipt.ids if isinstance(receipt, BatchReceipt) else [receipt.id]
    assert [message.id for message in topic.history()] == ids
    # A handler that retries after `UnavailableError` must not catch it.
    assert ReachError.__bases__ == (GossiperError,)


def test_the_key_of_the_error_waits_again_without_a_second_write(cluster: Cluster) -> None:
    node = cluster.node()
    topic = cluster.client(node).topic("t")
    with pytest.raises(ReachError) as caught:
        topic.publish("a", reach=2, reach_timeout=0.01)
    # Celery and process pools pickle errors.
    error = pickle.loads(pickle.dumps(caught.value))
    assert str(error) == str(caught.value) and isinstance(error.receipt, Receipt)
    cluster.node(f"--join={node.address}")
    receipt = topic.publish("a", reach=2, reach_timeout=60, idempotency_key=error.idempotency_key)
    assert (receipt.reached, receipt.id, len(receipt.at)) == (True, error.receipt.id, 2)
    assert len(list(topic.history())) == 1


def test_a_hold_needs_no_second_node(cluster: Cluster) -> None:
    topic = cluster.client(cluster.node(), cluster.node()).topic("t")
    with topic.hold("k", "v", ttl=600) as hold:
        assert hold.is_held
