import pytest

from client.kubernetes import KubernetesClient
from client.rest import RestClient


@pytest.fixture(params=[RestClient, KubernetesClient])
def client_class(request):
    """The agents' client and the controller's, which must behave alike."""
    return request.param
