import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryNTimes;

/**
 * Two tenants of different namespaces take turns with a lock in a subtree that the first has shared.
 *
 * <p>Usage: Tenants STOP_FILE CONNECT_STRING CHROOT OWNER_LOGIN GUEST_LOGIN. The owner reaches its chroot with a
 * Curator namespace. The guest connects to CHROOT/shared. The program prints "ready" if the lock works.
 */
public final class Tenants {
    public static void main(String[] arguments) throws Exception {
        String chroot = arguments[2];
        CuratorFramework owner = connect(arguments[1], chroot.substring(1), arguments[3]);
        CuratorFramework guest = connect(arguments[1] + chroot + "/shared", null, arguments[4]);
        owner.create().creatingParentsIfNeeded().forPath("/private/child");
        // The owner's lock exists from before the subtree was shared, and the guest creates the other one.
        takeTurns(new InterProcessMutex(owner, "/shared/old"), new InterProcessMutex(guest, "/old"));
        takeTurns(new InterProcessMutex(guest, "/new/lock"), new InterProcessMutex(owner, "/shared/new/lock"));
        System.out.println("ready");
        while (!Files.exists(Path.of(arguments[0]))) {
            Thread.sleep(100);
        }
        System.exit(0);
    }

    private static CuratorFramework connect(String connectString, String namespace, String login) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.builder()
                .connectString(connectString)
                .namespace(namespace)
                .authorization("digest", login.getBytes(StandardCharsets.UTF_8))
                .retryPolicy(new RetryNTimes(0, 0))
                .build();
        client.start();
        client.blockUntilConnected();
        return client;
    }

    /** The second client gets the lock only through its watch on the first one's znode. */
    private static void takeTurns(InterProcessMutex first, InterProcessMutex second) throws Exception {
        first.acquire();
        var waiter = new FutureTask<>(() -> second.acquire(60, TimeUnit.SECONDS));
        new Thread(waiter).start();
        while (!waiter.isDone() && first.getParticipantNodes().size() < 2) {
            Thread.sleep(10);
        }
        Thread.sleep(500);
        if (waiter.isDone()) {
            throw new AssertionError("the second client did not wait: " + waiter.get());
        }
        first.release();
        if (!waiter.get(30, TimeUnit.SECONDS)) {
            throw new AssertionError("the second client did not get the lock");
        }
    }
}
