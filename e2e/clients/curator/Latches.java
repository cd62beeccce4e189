import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;

/**
 * Counts what 12 clients with Curator's default settings notice of a restart. Each holds a LeaderLatch,
 * writes a shared znode, and has a persistent watch on it.
 *
 * <p>Usage: Latches STOP_FILE CONNECT_STRING ROOT. The program prints "ready". After the file has
 * appeared and every latch leads again, it prints its counts as JSON.
 */
public final class Latches {
    private static final int CLIENTS = 12;

    private static final AtomicLong lost = new AtomicLong();
    private static final AtomicLong failed = new AtomicLong();
    private static final AtomicLong events = new AtomicLong();
    private static final AtomicLong pauseMs = new AtomicLong();

    public static void main(String[] arguments) throws Exception {
        String root = arguments[2];
        List<CuratorFramework> clients = new ArrayList<>();
        List<LeaderLatch> latches = new ArrayList<>();
        List<FutureTask<Void>> writers = new ArrayList<>();
        for (int index = 0; index < CLIENTS; index++) {
            CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[1], new RetryNTimes(0, 0));
            client.start();
            client.blockUntilConnected();
            latches.add(lead(client, root + "/" + index));
            ZooKeeper plain = client.getZookeeperClient().getZooKeeper();
            Watcher count = event -> events.addAndGet(event.getType() == Watcher.Event.EventType.NodeDataChanged ? 1 : 0);
            plain.addWatch(root, count, AddWatchMode.PERSISTENT);
            clients.add(client);
            writers.add(new FutureTask<>(() -> write(plain, root, Path.of(arguments[0]))));
        }
        writers.forEach(writer -> new Thread(writer).start());
        System.out.println("ready");
        for (FutureTask<Void> writer : writers) {
            writer.get();
        }
        for (LeaderLatch latch : latches) {
            latch.await();
        }

        long writes = 0;
        for (CuratorFramework client : clients) {
            // A callback runs after all earlier events of its client.
            FutureTask<Void> synced = new FutureTask<>(() -> null);
            client.getZookeeperClient().getZooKeeper().sync(root, (code, path, context) -> synced.run(), null);
            synced.get();
            writes = client.checkExists().forPath(root).getVersion();
        }
        System.out.printf(
                "{\"writes\":%d,\"lost_leaderships\":%d,\"failed_writes\":%d,\"missed_events\":%d,"
                        + "\"longest_pause_ms\":%d,\"connect_string\":\"%s\"}%n",
                writes, lost.get(), failed.get(), CLIENTS * writes - events.get(), pauseMs.get(),
                clients.get(0).getZookeeperClient().getCurrentConnectionString());
        System.exit(0);
    }

    private static LeaderLatch lead(CuratorFramework client, String path) throws Exception {
        LeaderLatch latch = new LeaderLatch(client, path);
        latch.addListener(new LeaderLatchListener() {
            @Override
            public void isLeader() {}

            @Override
            public void notLeader() {
                lost.incrementAndGet();
            }
        });
        latch.start();
        latch.await();
        return latch;
    }

    /** Uses the plain client, because Curator would wait for a connection instead of failing. */
    private static Void write(ZooKeeper client, String path, Path stop) throws Exception {
        long last = System.nanoTime();
        for (boolean succeeded = false; !succeeded || !Files.exists(stop); Thread.sleep(50)) {
            try {
                client.setData(path, null, -1);
                succeeded = true;
                pauseMs.accumulateAndGet((System.nanoTime() - last) / 1_000_000, Math::max);
                last = System.nanoTime();
            } catch (KeeperException.ConnectionLossException error) {
                succeeded = false;
                failed.incrementAndGet();
            }
        }
        return null;
    }
}
