<?xml version="1.0" encoding="UTF-8"?>
<!-- The releases of RocketMQ and Aeron that the tests run: ../run asks Maven for their class path. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>warmlog</groupId>
  <artifactId>interop</artifactId>
  <version>1</version>
  <properties>
    <rocketmq.version>5.3.3</rocketmq.version>
  </properties>
  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-broker</artifactId><version>${rocketmq.version}</version></dependency>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-namesrv</artifactId><version>${rocketmq.version}</version></dependency>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-tools</artifactId><version>${rocketmq.version}</version></dependency>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-client</artifactId><version>${rocketmq.version}</version></dependency>
    <dependency><groupId>io.aeron</groupId><artifactId>aeron-all</artifactId><version>1.47.4</version></dependency>
  </dependencies>
</project>
