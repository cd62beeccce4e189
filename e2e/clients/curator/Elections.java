import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;

/**
 * Uses LeaderLatch, InterProcessMutex and CuratorCache while a test causes elections.
 *
 * <p>Usage: Elections STOP_FILE SERVER... Each server gets one client, which retries nothing. The
 * program prints "ready", and "passed" after the file has appeared.
 */
public final class Elections {
    private static final long TIMEOUT_MS = 60_000;

    private static final List<String> problems = new CopyOnWriteArrayList<>();
    private static final AtomicInteger leaders = new AtomicInteger();

    public static void main(String[] arguments) throws Exception {
        Path stop = Path.of(arguments[0]);
        List<CuratorFramework> clients = new ArrayList<>();
        for (int index = 1; index < arguments.length; index++) {
            clients.add(connect(arguments[index]));
        }
        CuratorFramework first = clients.get(0);
        first.create().creatingParentsIfNeeded().forPath("/curator/counter", "0".getBytes());
        List<AtomicInteger> cached = new ArrayList<>();
        List<FutureTask<Integer>> counters = new ArrayList<>();
        for (CuratorFramework client : clients) {
            joinLatch(client);
            cached.add(countCachedChildren(client));
            counters.add(new FutureTask<>(() -> increment(client, stop)));
        }
        counters.forEach(counter -> new Thread(counter).start());
        System.out.println("ready");

        int acknowledged = 0;
        for (FutureTask<Integer> counter : counters) {
            acknowledged += counter.get();
        }
        long deadline = System.currentTimeMillis() + TIMEOUT_MS;
        for (AtomicInteger count : cached) {
            while (count.get() < acknowledged && System.currentTimeMillis() < deadline) {
                Thread.sleep(20);
            }
            expect("cached children", count.get(), acknowledged);
        }
        expect("the counter", read(first), acknowledged);
        expect("leaders of the latch", leaders.get(), 1);
        System.out.println(problems.isEmpty() ? "passed: " + acknowledged + " increments" : problems);
        System.exit(problems.isEmpty() ? 0 : 1);
    }

    private static CuratorFramework connect(String server) throws InterruptedException {
        CuratorFramework client = CuratorFrameworkFactory.builder()
                .connectString(server)
                .ensembleTracker(false)
                .retryPolicy(new RetryNTimes(0, 0))
                .build();
        client.getConnectionStateListenable().addListener((source, state) -> {
            if (state != ConnectionState.CONNECTED) {
                problems.add(server + " is " + state);
            }
        });
        client.start();
        client.blockUntilConnected();
        return client;
    }

    private static void joinLatch(CuratorFramework client) throws Exception {
        LeaderLatch latch = new LeaderLatch(client, "/curator/latch");
        latch.addListener(new LeaderLatchListener() {
            @Override
            public void isLeader() {
                leaders.incrementAndGet();
            }

            @Override
            public void notLeader() {
                problems.add("a latch gave up its leadership");
            }
        });
        latch.start();
    }

    private static AtomicInteger countCachedChildren(CuratorFramework client) {
        AtomicInteger count = new AtomicInteger();
        CuratorCache cache = CuratorCache.build(client, "/curator/counter");
        cache.listenable().addListener(CuratorCacheListener.builder()
                .forCreates(created -> count.addAndGet(created.getPath().endsWith("counter") ? 0 : 1))
                .build());
        cache.start();
        return count;
    }

    /** Only the lock protects the counter, and a child that is created twice fails. */
    private static int increment(CuratorFramework client, Path stop) throws Exception {
        InterProcessMutex lock = new InterProcessMutex(client, "/curator/lock");
        int acknowledged = 0;
        for (; !Files.exists(stop); acknowledged++) {
            lock.acquire();
            String next = Integer.toString(read(client) + 1);
            client.setData().forPath("/curator/counter", next.getBytes());
            client.create().forPath("/curator/counter/" + next);
            lock.release();
            Thread.sleep(5);
        }
        return acknowledged;
    }

    private static int read(CuratorFramework client) throws Exception {
        return Integer.parseInt(new String(client.getData().forPath("/curator/counter")));
    }

    private static void expect(String what, int found, int expected) {
        if (found != expected) {
            problems.add(what + ": expected " + expected + ", found " + found);
        }
    }
}
