import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/**
 * Holds sessions of Apache's Java client, or of Curator with -Dcurator=true.
 * e2e/tests/kubernetes/clients/sessions.rs describes the arguments and the output.
 */
public class Sessions {
    private static final Map<KeeperState, String> STATES =
        Map.of(KeeperState.SyncConnected, "CONNECTED", KeeperState.Disconnected, "SUSPENDED");
    private static long intervalMs;

    public static void main(String[] arguments) {
        intervalMs = Long.parseLong(arguments[0]);
        for (int index = 1; index < arguments.length; index++) {
            String[] fields = arguments[index].split("=");
            new Thread(() -> hold(fields[0], Integer.parseInt(fields[1]), fields[2]), fields[0]).start();
        }
    }

    private static void report(String name, String state) {
        System.out.println("session " + name + " " + System.currentTimeMillis() + " " + state);
    }

    private static void hold(String name, int timeoutMs, String connectString) {
        Watcher onState = event -> report(name, STATES.getOrDefault(event.getState(), "LOST"));
        CuratorFramework curator = Boolean.getBoolean("curator") ? startCurator(name, timeoutMs, connectString) : null;
        try {
            while (true) {
                writeUntilExpired(name, curator == null
                    ? new ZooKeeper(connectString, timeoutMs, onState)
                    : curator.getZookeeperClient().getZooKeeper());
                Thread.sleep(intervalMs);
            }
        } catch (Exception error) {
            error.printStackTrace();
        }
    }

    private static CuratorFramework startCurator(String name, int timeoutMs, String connectString) {
        CuratorFramework curator = CuratorFrameworkFactory.builder()
            .connectString(connectString)
            .sessionTimeoutMs(timeoutMs)
            .retryPolicy(new ExponentialBackoffRetry(1000, 3))
            .build();
        curator.getConnectionStateListenable()
            .addListener((client, state) -> report(name, state.isConnected() ? "CONNECTED" : state.name()));
        curator.start();
        return curator;
    }

    private static void writeUntilExpired(String name, ZooKeeper client) throws Exception {
        try {
            String path =
                retry(name, () -> client.create("/session-", null, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL_SEQUENTIAL));
            while (true) {
                CountDownLatch notified = new CountDownLatch(1);
                Watcher watcher = event -> {
                    if (event.getType() == EventType.NodeDataChanged) {
                        notified.countDown();
                    }
                };
                retry(name, () -> client.getData(path, watcher, null));
                Thread.sleep(intervalMs);
                retry(name, () -> client.setData(path, null, -1));
                notified.await();
                report(name, "WROTE");
            }
        } catch (KeeperException.SessionExpiredException expired) {
            // The listener reports it.
        }
    }

    private static <T> T retry(String name, Callable<T> request) throws Exception {
        while (true) {
            try {
                return request.call();
            } catch (KeeperException.ConnectionLossException lost) {
                // The client queues the next attempt until it has a connection.
                report(name, "FAILED");
            }
        }
    }
}
