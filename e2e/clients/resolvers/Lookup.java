import java.net.InetAddress;
import java.net.UnknownHostException;

/** Prints the first address of a host name, or "none", and the milliseconds that the lookup took. */
public class Lookup {
    public static void main(String[] arguments) {
        long start = System.nanoTime();
        String address;
        try {
            address = InetAddress.getByName(arguments[0]).getHostAddress();
        } catch (UnknownHostException error) {
            address = "none";
        }
        System.out.println(address + " " + (System.nanoTime() - start) / 1_000_000);
    }
}
