import java.util.Arrays;
import java.util.concurrent.Callable;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/**
 * Prints what the Java client throws for a write that exceeds the tree's limit, and for an
 * ephemeral znode of a local session. A read shows that the session survives each.
 */
public final class ErrorCodes {
    public static void main(String[] arguments) throws Exception {
        ZooKeeper client = new ZooKeeper(arguments[0], 30_000, event -> {});
        byte[] large = new byte[900_000];
        Op create = Op.create("/e", null, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
        print(client, () -> client.setData("/", large, -1));
        print(client, () -> client.multi(Arrays.asList(Op.setData("/", large, -1))));
        print(client, () -> client.multi(Arrays.asList(create)));
        client.close();
    }

    private static void print(ZooKeeper client, Callable<?> request) throws Exception {
        try {
            request.call();
            System.out.println("ok");
        } catch (Exception error) {
            System.out.println(error.getClass().getSimpleName());
        }
        client.exists("/", false);
    }
}
