package zab;

import java.io.StringReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.zookeeper.server.quorum.QuorumPeer;
import org.apache.zookeeper.server.quorum.QuorumPeer.ServerState;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;
import org.objenesis.ObjenesisHelper;

/** Runs a zab-server for each QuorumPeer, and answers the tests' questions about its role and its ports. */
public final class Members {
    private static final int INVALID_CONFIGURATION = 2;
    private static final Map<QuorumPeer, ZabProcess> RUNNING = new ConcurrentHashMap<>();

    /** Starts a member that a test has configured in Java. */
    public static void start(QuorumPeer peer) throws Exception {
        Path data = peer.getTxnFactory().getSnapDir().toPath().getParent();
        Files.writeString(data.resolve("myid"), Long.toString(peer.getMyId()));
        start(peer, ZabProcess.writeConfig(
                "dataDir=" + data,
                "clientPort=" + peer.getClientPort(),
                "maxClientCnxns=0",
                "tickTime=" + peer.getTickTime(),
                "initLimit=" + peer.getInitLimit(),
                "syncLimit=" + peer.getSyncLimit(),
                "localSessionsEnabled=" + peer.areLocalSessionsEnabled(),
                "localSessionsUpgradingEnabled=" + peer.isLocalSessionsUpgradingEnabled(),
                "reconfigEnabled=" + peer.isReconfigEnabled(),
                "standaloneEnabled=" + QuorumPeerConfig.isStandaloneEnabled(),
                peer.getQuorumVerifier().toString()));
    }

    /** Runs a server with a test's zoo.cfg until it ends. */
    public static void run(QuorumPeer peer, String file) throws Exception {
        // The tests rely on Apache ZooKeeper keeping these keys in static fields, for all later servers.
        Properties settings = new Properties();
        settings.load(new StringReader(Files.readString(Path.of(file))));
        String enabled = settings.getProperty("reconfigEnabled", Boolean.toString(peer.isReconfigEnabled()));
        QuorumPeerConfig.setReconfigEnabled(Boolean.parseBoolean(enabled));
        System.setProperty("zookeeper.reconfigEnabled", enabled);
        if (!QuorumPeerConfig.isStandaloneEnabled() && !settings.containsKey("standaloneEnabled")) {
            Files.writeString(Path.of(file), "standaloneEnabled=false\n" + Files.readString(Path.of(file)));
        }
        if (start(peer, Path.of(file)).join() == INVALID_CONFIGURATION) {
            throw new QuorumPeerConfig.ConfigException("zab-server refused " + file);
        }
    }

    private static ZabProcess start(QuorumPeer peer, Path config) throws Exception {
        synchronized (peer) {
            RUNNING.put(peer, new ZabProcess(config));
            return RUNNING.get(peer);
        }
    }

    public static void stop(QuorumPeer peer) throws Exception {
        synchronized (peer) {
            if (RUNNING.containsKey(peer)) {
                refresh(peer);
                RUNNING.remove(peer).kill();
            }
        }
    }

    public static ServerState state(QuorumPeer peer) {
        return switch (String.valueOf(status(peer, "role"))) {
            case "leader" -> ServerState.LEADING;
            case "follower" -> ServerState.FOLLOWING;
            case "observer" -> ServerState.OBSERVING;
            default -> ServerState.LOOKING;
        };
    }

    /** Returns the field `leader`, `follower` or `observer`. The object is only good for a comparison with null. */
    public static Object role(QuorumPeer peer, String field, Class<?> type) {
        return field.equals(status(peer, "role")) ? ObjenesisHelper.newInstance(type) : null;
    }

    /** Copies the server's id and its current configuration to `peer`. */
    public static void refresh(QuorumPeer peer) throws Exception {
        String id = status(peer, "server_id");
        String text = status(peer, "members");
        // A test may turn off multiple addresses before it stops the server. Apache's parser then refuses them.
        boolean allowsSeveral = Boolean.getBoolean(QuorumPeer.CONFIG_KEY_MULTI_ADDRESS_ENABLED);
        if (id != null && text != null && text.contains("server.") && (allowsSeveral || !text.contains("|"))) {
            Properties members = new Properties();
            members.load(new StringReader(text));
            peer.setMyid(Long.parseLong(id));
            peer.setQuorumVerifier(QuorumPeerConfig.parseDynamicConfig(members, 3, false, false, null), false);
        }
    }

    private static String status(QuorumPeer peer, String field) {
        ZabProcess process = RUNNING.get(peer);
        return process == null ? null : process.status(field);
    }
}
