<?xml version="1.0" encoding="UTF-8"?>
<!-- Compiles the starter against the library of this checkout, without installing either. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>holdfast</groupId>
  <artifactId>lint</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <modules>
    <module>../../clients/java</module>
    <module>../../clients/spring</module>
  </modules>
</project>
