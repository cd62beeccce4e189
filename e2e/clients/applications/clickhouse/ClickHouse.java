import java.io.IOException;
import java.net.ConnectException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;

/** Two processes of Debian's clickhouse-server with a replicated table. Each write inserts a row on each. */
public final class ClickHouse extends Application {
    private static final String CONFIG = """
            <yandex>
              <logger><level>information</level><console>1</console></logger>
              <listen_host>127.0.0.1</listen_host>
              <http_port>%d</http_port>
              <interserver_http_host>127.0.0.1</interserver_http_host>
              <interserver_http_port>%d</interserver_http_port>
              <tcp_port>%d</tcp_port>
              <path>%s/</path>
              <mark_cache_size>1000000</mark_cache_size>
              <zookeeper>%s</zookeeper>
              <profiles><default/></profiles>
              <quotas><default/></quotas>
              <users><default>
                <password/><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota>
              </default></users>
            </yandex>""";

    private int[] ports;

    public static void main(String[] arguments) {
        new ClickHouse().run(arguments);
    }

    @Override
    void start(String connectString, int[] ports) throws Exception {
        this.ports = ports;
        String nodes = connectString.replaceAll("([^:]+):(\\d+),?", "<node><host>$1</host><port>$2</port></node>");
        for (int id = 0; id < 2; id++) {
            Path home = Files.createDirectories(Path.of("replica-" + id).toAbsolutePath());
            String settings = CONFIG.formatted(ports[id], ports[id + 2], ports[id + 4], home, nodes);
            Path config = Files.writeString(home.resolve("config.xml"), settings);
            Process server = new ProcessBuilder("setpriv", "--pdeathsig", "KILL", "clickhouse-server", "--config-file=" + config)
                    .redirectErrorStream(true)
                    .redirectOutput(home.resolve("server.log").toFile())
                    .start();
            while (server.isAlive() && !listens(id)) {
                Thread.sleep(100);
            }
            query(id, "CREATE TABLE IF NOT EXISTS numbers (number Int32, origin Int32) "
                    + "ENGINE = ReplicatedMergeTree('/numbers', '" + id + "') ORDER BY number "
                    // By default, a table stays read-only for up to 60 s after it has lost its session.
                    + "SETTINGS zookeeper_session_expiration_check_period = 1");
        }
    }

    @Override
    void write(int number) throws Exception {
        for (int id = 0; id < 2; id++) {
            query(id, "INSERT INTO numbers VALUES (" + number + ", " + id + ")");
        }
    }

    /** Merges the parts, so that one part covers the block numbers so far. */
    @Override
    void beforeInterruption() throws Exception {
        query(0, "SYSTEM SYNC REPLICA default.numbers");
        query(0, "OPTIMIZE TABLE numbers FINAL");
        query(1, "SYSTEM SYNC REPLICA default.numbers");
    }

    @Override
    void verify(List<Integer> acknowledged) throws Exception {
        for (int id = 0; id < 2; id++) {
            query(id, "SYSTEM SYNC REPLICA default.numbers");
            String rows = query(id, "SELECT number FROM numbers GROUP BY number HAVING count() = 2");
            expectAll(acknowledged, rows.lines().map(Integer::valueOf).toList());
        }
    }

    private boolean listens(int id) throws IOException {
        try {
            query(id, "SELECT 1");
            return true;
        } catch (ConnectException error) {
            return false;
        }
    }

    private String query(int id, String sql) throws IOException {
        var http = (HttpURLConnection) URI.create("http://127.0.0.1:" + ports[id] + "/").toURL().openConnection(Proxy.NO_PROXY);
        http.setDoOutput(true);
        http.getOutputStream().write(sql.getBytes());
        if (http.getResponseCode() != 200) {
            throw new IOException(new String(http.getErrorStream().readAllBytes()).strip());
        }
        return new String(http.getInputStream().readAllBytes());
    }
}
