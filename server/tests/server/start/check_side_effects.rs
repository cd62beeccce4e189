//! `check` names the monitoring, the log files and the ports that a switch changes.

use super::scripts::{Installation, start_jvm};

const AGENT: &str = "-javaagent:/opt/jmx_prometheus_javaagent.jar=7070:hunter2";
const ROOT: &str = "<root><appender-ref ref='CONSOLE'/><appender-ref ref=\"ROLLINGFILE\"/></root>";
const AUDIT: &str = "<logger name='a.Slf4jAuditLogger'>\n<appender-ref ref='TRAIL'/></logger>";

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux, like zkServer.sh")]
fn feature_of_the_jvm_is_named_with_its_replacement() {
    for (file, text, name, replacement) in [
        ("java.env", format!("SERVER_JVMFLAGS='{AGENT}'").as_str(), "jmx_prometheus", "/metrics"),
        ("zookeeper-env.sh", "export JMXPORT=9999", "JMXPORT", "/metrics"),
        ("java.env", "JVMFLAGS=-Dcom.sun.management.jmxremote.port=1", "jmxremote", "/metrics"),
        ("java.env", "ZOO_LOG4J_PROP='INFO,ROLLINGFILE'", "ROLLINGFILE", "ZAB_LOG_FILE"),
        ("java.env", "ZOO_LOG4J_PROP='INFO, ROLLINGFILE'", "ROLLINGFILE", "ZAB_LOG_FILE"),
        ("log4j.properties", "log4j.rootLogger=INFO, DAILY", "DAILY", "ZAB_LOG_FILE"),
        ("logback.xml", ROOT, "ROLLINGFILE", "ZAB_LOG_FILE"),
        ("logback.xml", AUDIT, "TRAIL", "ZAB_AUDIT_LOG_FILE"),
    ] {
        let installation =
            Installation::new("clientPort=1\nmetricsProvider.httpPort=0\naudit.enable=true", "");
        installation.write(&format!("conf/{file}"), text);
        let (passes, output) = installation.run("check");
        assert!(passes && output.contains(name) && output.contains(replacement), "{output}");
        assert!(output.matches("WARN").count() == 1 && !output.contains("hunter2"), "{output}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux, like zkServer.sh")]
fn feature_that_is_off_is_not_named() {
    let provider = "clientPort=1\nmetricsProvider.className=a.PrometheusMetricsProvider";
    let installation = Installation::new(provider, &format!("JMXPORT= # {AGENT}"));
    installation.write("conf/logback.xml", &format!("<!--{ROOT}-->{AUDIT}"));
    installation.write("conf/log4j.properties", "#log4j.rootLogger=INFO, ROLLINGFILE");
    let (passes, output) = installation.run("check");
    assert!(passes && !output.contains("WARN"), "{output}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux, like zkServer.sh")]
fn running_jvm_shows_its_agents_and_the_ports_that_it_left_free() {
    let installation = Installation::new("clientPort=1", "");
    installation.expect("check", true, "opens port 7000");
    assert!(!installation.run("check").1.contains("port 8080"));
    installation.write("old/zoo.cfg", "dataDir=data\nclientPort=1");
    let _jvm = start_jvm(&installation, AGENT, "");
    for text in ["opens port 7000", "opens port 8080", "jmx_prometheus"] {
        installation.expect("check", true, text);
    }
}
