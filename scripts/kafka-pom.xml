<!-- The jars of a Kafka server, for scripts/servers.sh, which sets kafka.version. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>quorumshift</groupId>
  <artifactId>kafka-for-tests</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>${kafka.version}</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <!-- Kafka has slf4j-api 1.7, which finds no 2.x provider and would log nothing. -->
      <version>1.7.36</version>
    </dependency>
  </dependencies>
</project>
