import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.CreateMode;

/**
 * Keeps one session with Curator's default settings, which follow /zookeeper/config.
 *
 * <p>Usage: Outside STOP_FILE CONNECT_STRING. The program prints "ready". After the file has
 * appeared, it prints "passed" and the connect string that Curator has at that time.
 */
public final class Outside {
    public static void main(String[] arguments) throws Exception {
        CuratorFramework client =
                CuratorFrameworkFactory.newClient(arguments[1], new ExponentialBackoffRetry(1000, 3));
        client.start();
        client.create().withMode(CreateMode.EPHEMERAL).forPath("/outside");
        System.out.println("ready");
        while (!Files.exists(Path.of(arguments[0]))) {
            // This fails if the session has expired, because its znode is then gone.
            client.setData().forPath("/outside");
            Thread.sleep(200);
        }
        System.out.println("passed " + client.getZookeeperClient().getCurrentConnectionString());
        client.close();
    }
}
