<?xml version="1.0" encoding="UTF-8"?>
<!-- The TLS library of the tuned Apache ZooKeeper. server/bench/src/secure.rs downloads it. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>zab</groupId>
  <artifactId>boringssl</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>io.netty</groupId>
      <artifactId>netty-tcnative-boringssl-static</artifactId>
      <version>2.0.81.Final</version>
    </dependency>
  </dependencies>
</project>
