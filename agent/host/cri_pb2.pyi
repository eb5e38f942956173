from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class StatusRequest(_message.Message):
    __slots__ = ("verbose",)
    VERBOSE_FIELD_NUMBER: _ClassVar[int]
    verbose: bool
    def __init__(self, verbose: _Optional[bool] = ...) -> None: ...

class StatusResponse(_message.Message):
    __slots__ = ("info",)
    class InfoEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    INFO_FIELD_NUMBER: _ClassVar[int]
    info: _containers.ScalarMap[str, str]
    def __init__(self, info: _Optional[_Mapping[str, str]] = ...) -> None: ...

class SandboxRequest(_message.Message):
    __slots__ = ("pod_sandbox_id",)
    POD_SANDBOX_ID_FIELD_NUMBER: _ClassVar[int]
    pod_sandbox_id: str
    def __init__(self, pod_sandbox_id: _Optional[str] = ...) -> None: ...

class ListPodSandboxResponse(_message.Message):
    __slots__ = ("items",)
    class PodSandbox(_message.Message):
        __slots__ = ("id", "state")
        ID_FIELD_NUMBER: _ClassVar[int]
        STATE_FIELD_NUMBER: _ClassVar[int]
        id: str
        state: int
        def __init__(self, id: _Optional[str] = ..., state: _Optional[int] = ...) -> None: ...
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[ListPodSandboxResponse.PodSandbox]
    def __init__(self, items: _Optional[_Iterable[_Union[ListPodSandboxResponse.PodSandbox, _Mapping]]] = ...) -> None: ...

class PodSandboxStatusResponse(_message.Message):
    __slots__ = ("status",)
    class Metadata(_message.Message):
        __slots__ = ("name", "namespace")
        NAME_FIELD_NUMBER: _ClassVar[int]
        NAMESPACE_FIELD_NUMBER: _ClassVar[int]
        name: str
        namespace: str
        def __init__(self, name: _Optional[str] = ..., namespace: _Optional[str] = ...) -> None: ...
    class Network(_message.Message):
        __slots__ = ("ip",)
        IP_FIELD_NUMBER: _ClassVar[int]
        ip: str
        def __init__(self, ip: _Optional[str] = ...) -> None: ...
    class NamespaceOptions(_message.Message):
        __slots__ = ("network",)
        NETWORK_FIELD_NUMBER: _ClassVar[int]
        network: int
        def __init__(self, network: _Optional[int] = ...) -> None: ...
    class Namespaces(_message.Message):
        __slots__ = ("options",)
        OPTIONS_FIELD_NUMBER: _ClassVar[int]
        options: PodSandboxStatusResponse.NamespaceOptions
        def __init__(self, options: _Optional[_Union[PodSandboxStatusResponse.NamespaceOptions, _Mapping]] = ...) -> None: ...
    class Linux(_message.Message):
        __slots__ = ("namespaces",)
        NAMESPACES_FIELD_NUMBER: _ClassVar[int]
        namespaces: PodSandboxStatusResponse.Namespaces
        def __init__(self, namespaces: _Optional[_Union[PodSandboxStatusResponse.Namespaces, _Mapping]] = ...) -> None: ...
    class Status(_message.Message):
        __slots__ = ("metadata", "network", "linux", "annotations")
        class AnnotationsEntry(_message.Message):
            __slots__ = ("key", "value")
            KEY_FIELD_NUMBER: _ClassVar[int]
            VALUE_FIELD_NUMBER: _ClassVar[int]
            key: str
            value: str
            def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
        METADATA_FIELD_NUMBER: _ClassVar[int]
        NETWORK_FIELD_NUMBER: _ClassVar[int]
        LINUX_FIELD_NUMBER: _ClassVar[int]
        ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
        metadata: PodSandboxStatusResponse.Metadata
        network: PodSandboxStatusResponse.Network
        linux: PodSandboxStatusResponse.Linux
        annotations: _containers.ScalarMap[str, str]
        def __init__(self, metadata: _Optional[_Union[PodSandboxStatusResponse.Metadata, _Mapping]] = ..., network: _Optional[_Union[PodSandboxStatusResponse.Network, _Mapping]] = ..., linux: _Optional[_Union[PodSandboxStatusResponse.Linux, _Mapping]] = ..., annotations: _Optional[_Mapping[str, str]] = ...) -> None: ...
    STATUS_FIELD_NUMBER: _ClassVar[int]
    status: PodSandboxStatusResponse.Status
    def __init__(self, status: _Optional[_Union[PodSandboxStatusResponse.Status, _Mapping]] = ...) -> None: ...

class ListContainersRequest(_message.Message):
    __slots__ = ("filter",)
    class Filter(_message.Message):
        __slots__ = ("pod_sandbox_id",)
        POD_SANDBOX_ID_FIELD_NUMBER: _ClassVar[int]
        pod_sandbox_id: str
        def __init__(self, pod_sandbox_id: _Optional[str] = ...) -> None: ...
    FILTER_FIELD_NUMBER: _ClassVar[int]
    filter: ListContainersRequest.Filter
    def __init__(self, filter: _Optional[_Union[ListContainersRequest.Filter, _Mapping]] = ...) -> None: ...

class ListContainersResponse(_message.Message):
    __slots__ = ("containers",)
    class Container(_message.Message):
        __slots__ = ("id", "state", "annotations")
        class AnnotationsEntry(_message.Message):
            __slots__ = ("key", "value")
            KEY_FIELD_NUMBER: _ClassVar[int]
            VALUE_FIELD_NUMBER: _ClassVar[int]
            key: str
            value: str
            def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
        ID_FIELD_NUMBER: _ClassVar[int]
        STATE_FIELD_NUMBER: _ClassVar[int]
        ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
        id: str
        state: int
        annotations: _containers.ScalarMap[str, str]
        def __init__(self, id: _Optional[str] = ..., state: _Optional[int] = ..., annotations: _Optional[_Mapping[str, str]] = ...) -> None: ...
    CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    containers: _containers.RepeatedCompositeFieldContainer[ListContainersResponse.Container]
    def __init__(self, containers: _Optional[_Iterable[_Union[ListContainersResponse.Container, _Mapping]]] = ...) -> None: ...

class StopContainerRequest(_message.Message):
    __slots__ = ("container_id", "timeout")
    CONTAINER_ID_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    container_id: str
    timeout: int
    def __init__(self, container_id: _Optional[str] = ..., timeout: _Optional[int] = ...) -> None: ...
