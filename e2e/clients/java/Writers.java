import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/**
 * The Java clients of the failover benchmark. server/bench/src/parts/real_clients.rs describes the output.
 *
 * <p>Usage: java Writers.java CONNECT_STRING CLIENTS INTERVAL_MS
 */
public class Writers {
    public static void main(String[] arguments) throws Exception {
        long intervalMs = Long.parseLong(arguments[2]);
        for (int number = 0; number < Integer.parseInt(arguments[1]); number++) {
            CountDownLatch connected = new CountDownLatch(1);
            ZooKeeper client = new ZooKeeper(arguments[0], 30_000, event -> connected.countDown());
            connected.await();
            client.register(event -> {
                if (event.getState() == KeeperState.Disconnected) {
                    System.out.println(client.getSessionId() + " disconnected");
                }
            });
            String path = client.create("/java", null, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT_SEQUENTIAL);
            new Thread(() -> {
                try {
                    while (true) {
                        write(client, path);
                        Thread.sleep(intervalMs);
                    }
                } catch (InterruptedException | KeeperException error) {
                    error.printStackTrace();
                    System.exit(1);
                }
            }).start();
        }
    }

    private static void write(ZooKeeper client, String path) throws InterruptedException, KeeperException {
        long start = System.nanoTime();
        for (int failures = 0; ; failures++) {
            try {
                long epoch = client.setData(path, new byte[100], -1).getMzxid() >> 32;
                long micros = (System.nanoTime() - start) / 1000;
                System.out.println(client.getSessionId() + " " + micros + " " + failures + " " + epoch);
                return;
            } catch (KeeperException.ConnectionLossException lost) {
                // The client queues the next attempt until it has a connection.
            }
        }
    }
}
