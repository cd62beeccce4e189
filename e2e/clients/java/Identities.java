import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ZKClientConfig;

/**
 * Logs in once for each argument SECTION@ADDRESS, where SECTION is in the JAAS file, or empty for no
 * SASL. Prints the identities that the server reports, or the state in which the login ended.
 */
public class Identities {
    public static void main(String[] arguments) throws Exception {
        for (String argument : arguments) {
            String[] parts = argument.split("@");
            System.out.println("result " + identities(parts[0], parts[1]));
        }
    }

    static String identities(String section, String address) throws Exception {
        ZKClientConfig config = new ZKClientConfig();
        boolean usesSasl = !section.isEmpty();
        if (usesSasl) {
            config.setProperty(ZKClientConfig.LOGIN_CONTEXT_NAME_KEY, section);
        }
        CompletableFuture<KeeperState> outcome = new CompletableFuture<>();
        try (ZooKeeper client = new ZooKeeper(address, 20_000, event -> {
            if (!usesSasl || event.getState() != KeeperState.SyncConnected) {
                outcome.complete(event.getState());
            }
        }, config)) {
            KeeperState state = outcome.get(60, TimeUnit.SECONDS);
            if (state != (usesSasl ? KeeperState.SaslAuthenticated : KeeperState.SyncConnected)) {
                return state.toString();
            }
            return client.whoAmI().stream()
                .filter(it -> !it.getAuthScheme().equals("ip"))
                .map(it -> it.getAuthScheme() + ":" + it.getUser())
                .sorted()
                .collect(Collectors.joining(" "));
        }
    }
}
