from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Encoded(_message.Message):
    __slots__ = ("flows",)
    FLOWS_FIELD_NUMBER: _ClassVar[int]
    flows: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, flows: _Optional[_Iterable[bytes]] = ...) -> None: ...

class Row(_message.Message):
    __slots__ = ("ipfix", "start_ts", "end_ts", "end_reason", "ip", "transport", "k8s", "stats", "reverse_stats", "app", "proxy_snat_ip", "proxy_snat_port")
    class Timestamp(_message.Message):
        __slots__ = ("seconds",)
        SECONDS_FIELD_NUMBER: _ClassVar[int]
        seconds: int
        def __init__(self, seconds: _Optional[int] = ...) -> None: ...
    class IPFIX(_message.Message):
        __slots__ = ("observation_domain_id",)
        OBSERVATION_DOMAIN_ID_FIELD_NUMBER: _ClassVar[int]
        observation_domain_id: int
        def __init__(self, observation_domain_id: _Optional[int] = ...) -> None: ...
    class TCP(_message.Message):
        __slots__ = ("state_name",)
        STATE_NAME_FIELD_NUMBER: _ClassVar[int]
        state_name: str
        def __init__(self, state_name: _Optional[str] = ...) -> None: ...
    class Transport(_message.Message):
        __slots__ = ("protocol_number", "source_port", "destination_port", "tcp")
        PROTOCOL_NUMBER_FIELD_NUMBER: _ClassVar[int]
        SOURCE_PORT_FIELD_NUMBER: _ClassVar[int]
        DESTINATION_PORT_FIELD_NUMBER: _ClassVar[int]
        TCP_FIELD_NUMBER: _ClassVar[int]
        protocol_number: int
        source_port: int
        destination_port: int
        tcp: Row.TCP
        def __init__(self, protocol_number: _Optional[int] = ..., source_port: _Optional[int] = ..., destination_port: _Optional[int] = ..., tcp: _Optional[_Union[Row.TCP, _Mapping]] = ...) -> None: ...
    class Stats(_message.Message):
        __slots__ = ("packet_total_count", "packet_delta_count", "octet_total_count", "octet_delta_count")
        PACKET_TOTAL_COUNT_FIELD_NUMBER: _ClassVar[int]
        PACKET_DELTA_COUNT_FIELD_NUMBER: _ClassVar[int]
        OCTET_TOTAL_COUNT_FIELD_NUMBER: _ClassVar[int]
        OCTET_DELTA_COUNT_FIELD_NUMBER: _ClassVar[int]
        packet_total_count: int
        packet_delta_count: int
        octet_total_count: int
        octet_delta_count: int
        def __init__(self, packet_total_count: _Optional[int] = ..., packet_delta_count: _Optional[int] = ..., octet_total_count: _Optional[int] = ..., octet_delta_count: _Optional[int] = ...) -> None: ...
    IPFIX_FIELD_NUMBER: _ClassVar[int]
    START_TS_FIELD_NUMBER: _ClassVar[int]
    END_TS_FIELD_NUMBER: _ClassVar[int]
    END_REASON_FIELD_NUMBER: _ClassVar[int]
    IP_FIELD_NUMBER: _ClassVar[int]
    TRANSPORT_FIELD_NUMBER: _ClassVar[int]
    K8S_FIELD_NUMBER: _ClassVar[int]
    STATS_FIELD_NUMBER: _ClassVar[int]
    REVERSE_STATS_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    PROXY_SNAT_IP_FIELD_NUMBER: _ClassVar[int]
    PROXY_SNAT_PORT_FIELD_NUMBER: _ClassVar[int]
    ipfix: Row.IPFIX
    start_ts: Row.Timestamp
    end_ts: Row.Timestamp
    end_reason: int
    ip: bytes
    transport: Row.Transport
    k8s: bytes
    stats: Row.Stats
    reverse_stats: Row.Stats
    app: bytes
    proxy_snat_ip: bytes
    proxy_snat_port: int
    def __init__(self, ipfix: _Optional[_Union[Row.IPFIX, _Mapping]] = ..., start_ts: _Optional[_Union[Row.Timestamp, _Mapping]] = ..., end_ts: _Optional[_Union[Row.Timestamp, _Mapping]] = ..., end_reason: _Optional[int] = ..., ip: _Optional[bytes] = ..., transport: _Optional[_Union[Row.Transport, _Mapping]] = ..., k8s: _Optional[bytes] = ..., stats: _Optional[_Union[Row.Stats, _Mapping]] = ..., reverse_stats: _Optional[_Union[Row.Stats, _Mapping]] = ..., app: _Optional[bytes] = ..., proxy_snat_ip: _Optional[bytes] = ..., proxy_snat_port: _Optional[int] = ...) -> None: ...

class Rows(_message.Message):
    __slots__ = ("flows",)
    FLOWS_FIELD_NUMBER: _ClassVar[int]
    flows: _containers.RepeatedCompositeFieldContainer[Row]
    def __init__(self, flows: _Optional[_Iterable[_Union[Row, _Mapping]]] = ...) -> None: ...

class Columns(_message.Message):
    __slots__ = ("ipfix", "start_ts", "end_ts", "end_reason", "ip", "transport", "k8s", "stats", "reverse_stats", "app", "proxy_snat_ip", "proxy_snat_port")
    class Timestamp(_message.Message):
        __slots__ = ("seconds",)
        SECONDS_FIELD_NUMBER: _ClassVar[int]
        seconds: _containers.RepeatedScalarFieldContainer[int]
        def __init__(self, seconds: _Optional[_Iterable[int]] = ...) -> None: ...
    class IPFIX(_message.Message):
        __slots__ = ("observation_domain_id",)
        OBSERVATION_DOMAIN_ID_FIELD_NUMBER: _ClassVar[int]
        observation_domain_id: _containers.RepeatedScalarFieldContainer[int]
        def __init__(self, observation_domain_id: _Optional[_Iterable[int]] = ...) -> None: ...
    class TCP(_message.Message):
        __slots__ = ("state_name",)
        STATE_NAME_FIELD_NUMBER: _ClassVar[int]
        state_name: _containers.RepeatedScalarFieldContainer[str]
        def __init__(self, state_name: _Optional[_Iterable[str]] = ...) -> None: ...
    class Transport(_message.Message):
        __slots__ = ("protocol_number", "source_port", "destination_port", "tcp")
        PROTOCOL_NUMBER_FIELD_NUMBER: _ClassVar[int]
        SOURCE_PORT_FIELD_NUMBER: _ClassVar[int]
        DESTINATION_PORT_FIELD_NUMBER: _ClassVar[int]
        TCP_FIELD_NUMBER: _ClassVar[int]
        protocol_number: _containers.RepeatedScalarFieldContainer[int]
        source_port: _containers.RepeatedScalarFieldContainer[int]
        destination_port: _containers.RepeatedScalarFieldContainer[int]
        tcp: Columns.TCP
        def __init__(self, protocol_number: _Optional[_Iterable[int]] = ..., source_port: _Optional[_Iterable[int]] = ..., destination_port: _Optional[_Iterable[int]] = ..., tcp: _Optional[_Union[Columns.TCP, _Mapping]] = ...) -> None: ...
    class Stats(_message.Message):
        __slots__ = ("packet_total_count", "packet_delta_count", "octet_total_count", "octet_delta_count")
        PACKET_TOTAL_COUNT_FIELD_NUMBER: _ClassVar[int]
        PACKET_DELTA_COUNT_FIELD_NUMBER: _ClassVar[int]
        OCTET_TOTAL_COUNT_FIELD_NUMBER: _ClassVar[int]
        OCTET_DELTA_COUNT_FIELD_NUMBER: _ClassVar[int]
        packet_total_count: _containers.RepeatedScalarFieldContainer[int]
        packet_delta_count: _containers.RepeatedScalarFieldContainer[int]
        octet_total_count: _containers.RepeatedScalarFieldContainer[int]
        octet_delta_count: _containers.RepeatedScalarFieldContainer[int]
        def __init__(self, packet_total_count: _Optional[_Iterable[int]] = ..., packet_delta_count: _Optional[_Iterable[int]] = ..., octet_total_count: _Optional[_Iterable[int]] = ..., octet_delta_count: _Optional[_Iterable[int]] = ...) -> None: ...
    IPFIX_FIELD_NUMBER: _ClassVar[int]
    START_TS_FIELD_NUMBER: _ClassVar[int]
    END_TS_FIELD_NUMBER: _ClassVar[int]
    END_REASON_FIELD_NUMBER: _ClassVar[int]
    IP_FIELD_NUMBER: _ClassVar[int]
    TRANSPORT_FIELD_NUMBER: _ClassVar[int]
    K8S_FIELD_NUMBER: _ClassVar[int]
    STATS_FIELD_NUMBER: _ClassVar[int]
    REVERSE_STATS_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    PROXY_SNAT_IP_FIELD_NUMBER: _ClassVar[int]
    PROXY_SNAT_PORT_FIELD_NUMBER: _ClassVar[int]
    ipfix: Columns.IPFIX
    start_ts: Columns.Timestamp
    end_ts: Columns.Timestamp
    end_reason: _containers.RepeatedScalarFieldContainer[int]
    ip: _containers.RepeatedScalarFieldContainer[bytes]
    transport: Columns.Transport
    k8s: _containers.RepeatedScalarFieldContainer[bytes]
    stats: Columns.Stats
    reverse_stats: Columns.Stats
    app: _containers.RepeatedScalarFieldContainer[bytes]
    proxy_snat_ip: _containers.RepeatedScalarFieldContainer[bytes]
    proxy_snat_port: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, ipfix: _Optional[_Union[Columns.IPFIX, _Mapping]] = ..., start_ts: _Optional[_Union[Columns.Timestamp, _Mapping]] = ..., end_ts: _Optional[_Union[Columns.Timestamp, _Mapping]] = ..., end_reason: _Optional[_Iterable[int]] = ..., ip: _Optional[_Iterable[bytes]] = ..., transport: _Optional[_Union[Columns.Transport, _Mapping]] = ..., k8s: _Optional[_Iterable[bytes]] = ..., stats: _Optional[_Union[Columns.Stats, _Mapping]] = ..., reverse_stats: _Optional[_Union[Columns.Stats, _Mapping]] = ..., app: _Optional[_Iterable[bytes]] = ..., proxy_snat_ip: _Optional[_Iterable[bytes]] = ..., proxy_snat_port: _Optional[_Iterable[int]] = ...) -> None: ...

class Table(_message.Message):
    __slots__ = ("flows",)
    FLOWS_FIELD_NUMBER: _ClassVar[int]
    flows: Columns
    def __init__(self, flows: _Optional[_Union[Columns, _Mapping]] = ...) -> None: ...
