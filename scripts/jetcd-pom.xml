<!-- The jars of etcd's Java client, for scripts/servers.sh, which sets jetcd.version. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>quorumshift</groupId>
  <artifactId>jetcd-for-tests</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>io.etcd</groupId>
      <artifactId>jetcd-core</artifactId>
      <version>${jetcd.version}</version>
    </dependency>
  </dependencies>
</project>
