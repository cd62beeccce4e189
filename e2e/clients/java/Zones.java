import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.Socket;
import java.util.List;

/**
 * Runs the workloads of Workloads.java for server/bench/src/parts/zones/java_clients.rs. When its
 * sessions are open, it connects to PORT. Each line from there has the index of an ensemble, the first
 * word of a workload and a duration in ms. The response is a line of JSON.
 *
 * <p>Usage: java Zones.java PORT [CONNECT_STRING SERVER_PROCESS_ID]...
 */
public class Zones {
    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> Workloads.fail(error));
        List<Workloads.Server> ensembles = Workloads.servers(arguments, 1);
        try (Socket socket = new Socket("127.0.0.1", Integer.parseInt(arguments[0]))) {
            BufferedReader requests = new BufferedReader(new InputStreamReader(socket.getInputStream()));
            PrintStream responses = new PrintStream(socket.getOutputStream(), true);
            for (String line = requests.readLine(); line != null; line = requests.readLine()) {
                String[] words = line.split(" ");
                Workloads.Server ensemble = ensembles.get(Integer.parseInt(words[0]));
                String name = ensemble.workloads().keySet().stream()
                    .filter(workload -> workload.startsWith(words[1])).findFirst().orElseThrow();
                responses.println(Workloads.run(name, ensemble, Long.parseLong(words[2])));
            }
        }
        System.exit(0);
    }
}
