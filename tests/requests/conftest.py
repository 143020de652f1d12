import drivers
import pytest
from cluster import Cluster


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path) as cluster:
        yield cluster


@pytest.fixture
def clients():
    """The three clients by name. Each is a function that carries out a job."""
    javascript = drivers.JavaScript()
    yield {"command": drivers.command, "python": drivers.python, "javascript": javascript}
    javascript.close()
