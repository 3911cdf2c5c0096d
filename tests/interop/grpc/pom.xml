<?xml version="1.0" encoding="UTF-8"?>
<!-- Two class paths for ./run: the proxy and the client have different classes with the same names. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>warmlog</groupId>
  <artifactId>interop-grpc</artifactId>
  <version>1</version>
  <profiles>
    <profile>
      <id>proxy</id>
      <dependencyManagement>
        <dependencies>
          <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-all</artifactId><version>5.3.3</version><type>pom</type><scope>import</scope></dependency>
        </dependencies>
      </dependencyManagement>
      <dependencies>
        <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-proxy</artifactId><version>5.3.3</version></dependency>
      </dependencies>
    </profile>
    <profile>
      <id>client</id>
      <dependencies>
        <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-client-java</artifactId><version>5.0.8</version></dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
