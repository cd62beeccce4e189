import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;

/**
 * Runs an application in the current directory, and writes to it twice per second.
 *
 * <p>Usage: CLASS STOP_FILE CONNECT_STRING FREE_PORT... The program prints "ready", and then for each write
 * "@written MILLISECONDS" or "@failed ERROR". The time includes the failed writes before it. After the file
 * has appeared, the program exits with 0 if the application has every acknowledged write.
 */
abstract class Application {
    abstract void start(String connectString, int[] ports) throws Exception;

    /** Makes a change for which the application needs the ensemble. */
    abstract void write(int number) throws Exception;

    abstract void verify(List<Integer> acknowledged) throws Exception;

    final void run(String[] arguments) {
        try {
            start(arguments[1], Arrays.stream(arguments).skip(2).mapToInt(Integer::parseInt).toArray());
            write(0);
            System.out.println("ready");
            verify(writeUntil(Path.of(arguments[0])));
            Runtime.getRuntime().halt(0);
        } catch (Throwable error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    private List<Integer> writeUntil(Path stop) throws InterruptedException {
        List<Integer> acknowledged = new ArrayList<>(List.of(0));
        long since = System.nanoTime();
        for (int number = 1; !Files.exists(stop); number++) {
            try {
                write(number);
                acknowledged.add(number);
                System.out.println("@written " + (System.nanoTime() - since) / 1_000_000);
                Thread.sleep(500);
                since = System.nanoTime();
            } catch (Exception error) {
                System.out.println("@failed " + error);
                Thread.sleep(500);
            }
        }
        return acknowledged;
    }

    /** Reports that a job or a controller has started again. */
    static void restarted() {
        System.out.println("@restarted");
    }

    static void expectAll(List<Integer> acknowledged, Collection<Integer> found) {
        if (!found.containsAll(acknowledged)) {
            throw new AssertionError("expected " + acknowledged + ", found " + found);
        }
    }
}
