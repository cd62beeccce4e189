<!-- Logs each connection attempt in one line, which explains an expired session. -->
<configuration>
  <appender name="OUT" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d{HH:mm:ss.SSS} %thread %msg%n%ex{0}</pattern></encoder>
  </appender>
  <logger name="org.apache.zookeeper.ClientCnxn" level="INFO"/>
  <root level="ERROR"><appender-ref ref="OUT"/></root>
</configuration>
