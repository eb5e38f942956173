<!-- A ClickHouse to try things with: on loopback, without a password, with its data in ./clickhouse-data. -->
<yandex>
  <logger><level>warning</level><console>1</console></logger>
  <listen_host>127.0.0.1</listen_host>
  <http_port>8123</http_port>
  <tcp_port>9000</tcp_port>
  <path>./clickhouse-data/</path>
  <timezone>UTC</timezone>
  <mark_cache_size>5368709120</mark_cache_size>
  <profiles><default/></profiles>
  <quotas><default/></quotas>
  <users>
    <default>
      <password/><profile>default</profile><quota>default</quota><networks><ip>127.0.0.1</ip></networks>
    </default>
  </users>
</yandex>
