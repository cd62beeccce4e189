package org.apache.curator.test;

import java.io.File;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;

/**
 * Starts zab-server wherever Curator's tests would start Apache ZooKeeper. This class shadows Curator's class of the same
 * name, because it comes first on the class path. ZAB_SERVER names the binary, and ZAB_LOGS the directory for server logs.
 * If THROUGH_PROXY names the `zab` binary, a proxy has the client port, and starts and stops with its server.
 */
public class ZooKeeperServerEmbeddedAdapter implements ZooKeeperMainFace {
    /** The server properties that Curator's tests set in their own JVM, where an embedded server would read them. */
    private static final List<String> PROPERTIES = List.of(
            "zookeeper.DigestAuthenticationProvider.superDigest",
            "zookeeper.extendedTypesEnabled",
            "znode.container.checkIntervalMs",
            "readonlymode.enabled");
    /** Starts all servers. The kernel kills a server when this thread ends, so no server outlives the JVM. */
    private static final ExecutorService STARTER = Executors.newSingleThreadExecutor(task -> {
        Thread thread = new Thread(task, "server-starter");
        thread.setDaemon(true);
        return thread;
    });
    private static final long START_TIMEOUT_MS = 60_000;
    /** The running servers of each ensemble, by the ensemble's `server.N` lines. */
    private static final Map<List<String>, List<ZooKeeperServerEmbeddedAdapter>> ENSEMBLES = new HashMap<>();

    private static final String PROXY = System.getenv("THROUGH_PROXY");

    private volatile Process process;
    private volatile Process proxy;
    private volatile int clientPort;

    @Override
    public void start(QuorumPeerConfigBuilder builder) {
        try {
            Properties settings = new Properties();
            settings.putAll(builder.buildProperties());
            clientPort = Integer.parseInt(settings.getProperty("clientPort", "0"));
            if (clientPort == 0) {
                clientPort = freePort();
                settings.setProperty("clientPort", Integer.toString(clientPort));
            }
            int serverPort = PROXY == null ? clientPort : freePort();
            if (PROXY != null) {
                settings.setProperty("clientPort", Integer.toString(serverPort));
                settings.replaceAll((key, value) -> key.toString().startsWith("server.") ? value.toString().split(";")[0] : value);
            }
            settings.setProperty("metricsProvider.httpPort", "0");
            settings.setProperty("4lw.commands.whitelist", "*");
            settings.setProperty("admin.enableServer", "false");
            // Each test starts a server and writes little.
            settings.setProperty("preAllocSize", "1024");
            settings.setProperty("reconfigEnabled", Boolean.toString(QuorumPeerConfig.isReconfigEnabled()));
            for (String name : PROPERTIES) {
                if (System.getProperty(name) != null) {
                    settings.setProperty(name, System.getProperty(name));
                }
            }
            Path config = Files.createTempFile(Path.of(System.getenv("ZAB_LOGS")), "server-" + clientPort + "-", ".cfg");
            try (OutputStream out = Files.newOutputStream(config)) {
                settings.store(out, null);
            }
            File log = new File(config.toString().replace(".cfg", ".log"));
            ProcessBuilder command = new ProcessBuilder(
                            "setpriv", "--pdeathsig", "KILL", "--", System.getenv("ZAB_SERVER"), config.toString())
                    .redirectErrorStream(true)
                    .redirectOutput(ProcessBuilder.Redirect.appendTo(log));
            // zab-server would read these as unknown settings.
            command.environment().keySet().removeAll(List.of("ZAB_SERVER", "ZAB_LOGS"));
            process = STARTER.submit(command::start).get();
            waitForPort(serverPort);
            if (PROXY != null) {
                command.command("setpriv", "--pdeathsig", "KILL", "--", PROXY, "proxy", "--connect-timeout=1s",
                        "--server=127.0.0.1:" + serverPort, "--listen=127.0.0.1:" + clientPort);
                proxy = STARTER.submit(command::start).get();
                waitForPort(clientPort);
            }
            waitForEnsemble(settings);
        } catch (Exception error) {
            kill();
            throw new FailedServerStartException(error);
        }
    }

    private static int freePort() throws IOException {
        try (ServerSocket socket = new ServerSocket(0)) {
            return socket.getLocalPort();
        }
    }

    private void waitForPort(int port) throws Exception {
        long until = System.currentTimeMillis() + START_TIMEOUT_MS;
        while (true) {
            try (Socket socket = new Socket()) {
                socket.connect(new InetSocketAddress("127.0.0.1", port), 1000);
                return;
            } catch (IOException error) {
                if (!process.isAlive() || System.currentTimeMillis() > until) {
                    throw error;
                }
                Thread.sleep(10);
            }
        }
    }

    /**
     * Once the last member has started, waits until all members serve. The tests remove a member right after the start,
     * and a leader rightly refuses that while too few of the others have synced.
     */
    private void waitForEnsemble(Properties settings) throws Exception {
        List<String> members = settings.stringPropertyNames().stream()
                .filter(key -> key.startsWith("server."))
                .map(settings::getProperty)
                .sorted()
                .toList();
        synchronized (ENSEMBLES) {
            List<ZooKeeperServerEmbeddedAdapter> running = ENSEMBLES.computeIfAbsent(members, key -> new ArrayList<>());
            running.removeIf(server -> server == this || !server.process.isAlive());
            running.add(this);
            if (running.size() != members.size()) {
                return;
            }
            long until = System.currentTimeMillis() + START_TIMEOUT_MS;
            for (ZooKeeperServerEmbeddedAdapter server : running) {
                while (!server.isServing()) {
                    if (System.currentTimeMillis() > until) {
                        throw new IOException("the server on port " + server.clientPort + " did not join its ensemble");
                    }
                    Thread.sleep(10);
                }
            }
        }
    }

    private boolean isServing() throws IOException {
        try (Socket socket = new Socket("127.0.0.1", clientPort)) {
            socket.getOutputStream().write("srvr".getBytes(StandardCharsets.US_ASCII));
            return new String(socket.getInputStream().readAllBytes(), StandardCharsets.US_ASCII).contains("Mode: ");
        }
    }

    @Override
    public int getClientPort() {
        return clientPort;
    }

    @Override
    public void kill() {
        if (proxy != null) {
            proxy.destroyForcibly().onExit().join();
        }
        if (process != null) {
            process.destroyForcibly().onExit().join();
        }
    }

    /** Kills the server. Curator's tests do not check how it stops, and a graceful shutdown takes time to drain clients. */
    @Override
    public void close() {
        kill();
    }
}
