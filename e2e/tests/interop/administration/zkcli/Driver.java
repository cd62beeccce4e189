import java.io.IOException;
import org.apache.zookeeper.ZooKeeperMain;
import org.apache.zookeeper.admin.ZooKeeperAdmin;

/**
 * Runs zkCli for each pair of arguments: an address, and commands separated by semicolons. Both
 * streams get a byte 0 before each run. Standard output gets a byte 1 and the exit code after it.
 */
public class Driver extends ZooKeeperMain {
    Driver(String address) throws IOException {
        super(new ZooKeeperAdmin(address, 30_000, event -> {}));
    }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        for (int at = 0; at < arguments.length; at += 2) {
            System.out.print("\0");
            System.err.print("\0");
            Driver driver = new Driver(arguments[at]);
            for (String line : arguments[at + 1].split(";")) {
                driver.executeLine(line);
            }
            System.out.print("\1" + driver.exitCode);
            driver.zk.close();
        }
        System.out.flush();
    }
}
