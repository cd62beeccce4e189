import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.IntConsumer;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/**
 * The workloads of server/bench/src/parts/java_client.rs. It prints one line of JSON for each measured
 * round, workload and server, in that order.
 *
 * <p>Usage: java Workloads.java WARM_UP_MS MEASURED_MS WARM_UP_ROUNDS ROUNDS LOCK_ROUNDS
 * [CONNECT_STRING SERVER_PROCESS_ID]...
 */
public class Workloads {
    static final int THREADS = 16;
    static final int IN_FLIGHT = 256;
    static final int LOCK_SESSIONS = 8;
    static final String LOCK = "Curator lock, " + LOCK_SESSIONS + " sessions";
    static final byte[] VALUE = new byte[100];
    static final String[] PATHS = new String[1000];

    /** The latencies of a run in ns. Later operations are only counted. */
    static final long[] latencies = new long[1 << 22];
    static final AtomicInteger operations = new AtomicInteger();
    static volatile boolean isRunning;

    /** Starts a load that continues while `isRunning`. The latch opens when it has ended. */
    interface Workload {
        CountDownLatch start();
    }

    record Server(ProcessHandle process, Map<String, Workload> workloads) {}

    interface Operation {
        void run(int thread, int number) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        long warmUpMs = Long.parseLong(arguments[0]);
        long measuredMs = Long.parseLong(arguments[1]);
        int warmUpRounds = Integer.parseInt(arguments[2]);
        int rounds = Integer.parseInt(arguments[3]);
        int lockRounds = Integer.parseInt(arguments[4]);
        List<Server> servers = servers(arguments, 5);
        for (int round = -warmUpRounds; round < lockRounds; round++) {
            for (String name : servers.get(0).workloads().keySet()) {
                if (round >= rounds && !name.equals(LOCK)) {
                    continue;
                }
                for (Server server : servers) {
                    long durationMs = round < 0 ? warmUpMs : measuredMs;
                    String result = run(name, server, durationMs);
                    if (round >= 0) {
                        System.out.println(result);
                    }
                }
            }
        }
        System.exit(0);
    }

    /** Connects to the servers that the arguments name, from the index `first` on. */
    static List<Server> servers(String[] arguments, int first) throws Exception {
        List<Server> servers = new ArrayList<>();
        for (int index = first; index < arguments.length; index += 2) {
            ProcessHandle process = ProcessHandle.of(Long.parseLong(arguments[index + 1])).orElseThrow();
            servers.add(new Server(process, workloads(arguments[index].split(","))));
        }
        return servers;
    }

    static ZooKeeper connect(String address) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper session = new ZooKeeper(address, 30_000, event -> connected.countDown());
        connected.await();
        return session;
    }

    /** Spreads the sessions evenly over the addresses, and returns their workloads by name. */
    static Map<String, Workload> workloads(String[] addresses) throws Exception {
        ZooKeeper first = connect(addresses[0]);
        Arrays.setAll(PATHS, key -> "/java-" + key);
        first.multi(Arrays.stream(PATHS)
            .map(path -> Op.create(path, VALUE, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT)).toList());
        // These sessions begin after the creates, so their servers have all znodes.
        List<ZooKeeper> sessions = new ArrayList<>(List.of(first));
        for (int number = 1; number < THREADS; number++) {
            sessions.add(connect(addresses[number % addresses.length]));
        }
        List<InterProcessMutex> locks = new ArrayList<>();
        for (int number = 0; number < LOCK_SESSIONS; number++) {
            String address = addresses[number % addresses.length];
            CuratorFramework curator = CuratorFrameworkFactory.newClient(address, new RetryOneTime(100));
            curator.start();
            locks.add(new InterProcessMutex(curator, "/lock"));
        }

        Map<String, Workload> workloads = new LinkedHashMap<>();
        workloads.put("synchronous, " + THREADS + " threads, half reads", threads(THREADS, (thread, number) -> {
            if (number % 2 == 0) {
                sessions.get(thread).getData(randomPath(), false, null);
            } else {
                sessions.get(thread).setData(randomPath(), VALUE, -1);
            }
        }));
        workloads.put("asynchronous reads", asynchronous(first, false));
        workloads.put("asynchronous writes", asynchronous(first, true));
        workloads.put(LOCK, threads(LOCK_SESSIONS, (thread, number) -> {
            locks.get(thread).acquire();
            locks.get(thread).release();
        }));
        return workloads;
    }

    static String run(String name, Server server, long measuredMs) throws Exception {
        isRunning = true;
        CountDownLatch ended = server.workloads().get(name).start();
        Thread.sleep(measuredMs / 10);
        long clientNs = cpuNs(ProcessHandle.current());
        long serverNs = cpuNs(server.process());
        long start = System.nanoTime();
        operations.set(0);
        Thread.sleep(measuredMs);
        int count = operations.get();
        double elapsedNs = System.nanoTime() - start;
        clientNs = cpuNs(ProcessHandle.current()) - clientNs;
        serverNs = cpuNs(server.process()) - serverNs;
        isRunning = false;
        ended.await();
        int kept = Math.min(count, latencies.length);
        Arrays.sort(latencies, 0, kept);
        return String.format(Locale.ROOT,
            "{\"name\":\"%s\",\"rate\":%f,\"p50Us\":%f,\"p99Us\":%f,\"cpu\":{\"client\":%f,\"server\":%f}}",
            name, count / elapsedNs * 1e9, latencies[kept / 2] / 1e3, latencies[kept * 99 / 100] / 1e3,
            clientNs / elapsedNs, serverNs / elapsedNs);
    }

    static Workload threads(int count, Operation operation) {
        return () -> {
            CountDownLatch ended = new CountDownLatch(count);
            for (int index = 0; index < count; index++) {
                int thread = index;
                new Thread(() -> {
                    try {
                        for (int number = 0; isRunning; number++) {
                            long start = System.nanoTime();
                            operation.run(thread, number);
                            recordLatency(start);
                        }
                        ended.countDown();
                    } catch (Exception error) {
                        fail(error);
                    }
                }).start();
            }
            return ended;
        };
    }

    static Workload asynchronous(ZooKeeper session, boolean isWrite) {
        return () -> {
            CountDownLatch ended = new CountDownLatch(IN_FLIGHT);
            for (int request = 0; request < IN_FLIGHT; request++) {
                send(session, isWrite, ended);
            }
            return ended;
        };
    }

    /** Sends a request whose callback sends the next one. */
    static void send(ZooKeeper session, boolean isWrite, CountDownLatch ended) {
        if (!isRunning) {
            ended.countDown();
            return;
        }
        long start = System.nanoTime();
        IntConsumer next = code -> {
            if (code != 0) {
                fail(new IllegalStateException("a request failed with the code " + code));
            }
            recordLatency(start);
            send(session, isWrite, ended);
        };
        if (isWrite) {
            session.setData(randomPath(), VALUE, -1, (code, path, context, stat) -> next.accept(code), null);
        } else {
            session.getData(randomPath(), false, (code, path, context, data, stat) -> next.accept(code), null);
        }
    }

    static void recordLatency(long start) {
        int index = operations.getAndIncrement();
        if (index < latencies.length) {
            latencies[index] = System.nanoTime() - start;
        }
    }

    static String randomPath() {
        return PATHS[ThreadLocalRandom.current().nextInt(PATHS.length)];
    }

    static long cpuNs(ProcessHandle process) {
        return process.info().totalCpuDuration().orElseThrow().toNanos();
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
