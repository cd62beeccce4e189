import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.TreeCache;
import org.apache.curator.framework.recipes.cache.TreeCacheEvent;
import org.apache.curator.retry.RetryOneTime;

/** Usage: TreeCacheSize SERVER PATH. Prints the number of znodes in an initialized TreeCache. */
public class TreeCacheSize {
    public static void main(String[] arguments) throws Exception {
        String server = arguments[0];
        String path = arguments[1];
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(server, new RetryOneTime(100));
                TreeCache cache = new TreeCache(client, path)) {
            CountDownLatch initialized = new CountDownLatch(1);
            cache.getListenable().addListener((ignored, event) -> {
                if (event.getType() == TreeCacheEvent.Type.INITIALIZED) {
                    initialized.countDown();
                }
            });
            client.start();
            cache.start();
            initialized.await();
            System.out.println("size " + cache.size());
        }
    }
}
