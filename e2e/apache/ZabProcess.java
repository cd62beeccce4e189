package zab;

import com.fasterxml.jackson.core.JsonFactory;
import com.fasterxml.jackson.core.JsonParser;
import java.io.IOException;
import java.net.URL;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.zookeeper.PortAssignment;

/** One zab-server. It gets the test's system properties, as a server inside the JVM would. */
final class ZabProcess {
    static final AtomicInteger STARTS = new AtomicInteger();
    private static final String SERVER_PROPERTIES = "(zookeeper|jute|znode|readonlymode|java\\.security)\\..*";

    private final int httpPort = PortAssignment.unique();
    private final Process process;

    /** Returns when the server has loaded its data, or has ended. */
    ZabProcess(Path config) throws IOException, InterruptedException {
        Path log = Path.of("server-" + STARTS.incrementAndGet() + ".log");
        System.out.println("starting " + config + " with " + log);
        StringBuilder options = new StringBuilder();
        for (String name : System.getProperties().stringPropertyNames()) {
            if (name.matches(SERVER_PROPERTIES)) {
                options.append("\"-D" + name + "=" + System.getProperty(name) + "\" ");
            }
        }
        ProcessBuilder command = new ProcessBuilder(System.getenv("ZAB_SERVER"), config.toString());
        command.environment().clear();
        command.environment().put("JAVA_TOOL_OPTIONS", options.toString());
        command.environment().put("ZAB_METRICS_PROVIDER_HTTP_PORT", Integer.toString(httpPort));
        process = command.redirectErrorStream(true).redirectOutput(log.toFile()).start();
        while (process.isAlive() && status("members") == null && !"standalone".equals(status("role"))) {
            Thread.sleep(30);
        }
    }

    static Path writeConfig(String... lines) throws IOException {
        return Files.writeString(Files.createTempDirectory("conf").resolve("zoo.cfg"), String.join("\n", lines));
    }

    /** Returns a field of `/status`, or null if the server does not answer. */
    String status(String field) {
        try (JsonParser json = new JsonFactory().createParser(new URL("http://127.0.0.1:" + httpPort + "/status"))) {
            json.nextToken();
            while (json.nextValue() != null && !field.equals(json.currentName())) {
                json.skipChildren();
            }
            return json.getValueAsString();
        } catch (IOException error) {
            return null;
        }
    }

    boolean isAlive() {
        return process.isAlive();
    }

    /** Returns the exit code. */
    int join() {
        return process.onExit().join().exitValue();
    }

    /** Apache ZooKeeper stops without draining its clients or transferring leadership, and the tests expect that. */
    void kill() {
        process.destroyForcibly();
        join();
    }
}
