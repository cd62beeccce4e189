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
 *
 * <p>With the system property "interrupted", the program exits without that check. The next run in the same directory
 * continues with the application's files, and checks the writes of both runs.
 */
abstract class Application {
    private static final Path EARLIER_WRITES = Path.of("acknowledged");

    /** Whether an interrupted run has created the application's tables or collections. */
    final boolean isResumed = Files.exists(EARLIER_WRITES);

    abstract void start(String connectString, int[] ports) throws Exception;

    /** Makes a change for which the application needs the ensemble. */
    abstract void write(int number) throws Exception;

    abstract void verify(List<Integer> acknowledged) throws Exception;

    /** Prepares the end of an interrupted run. */
    void beforeInterruption() throws Exception {}

    final void run(String[] arguments) {
        try {
            start(arguments[1], Arrays.stream(arguments).skip(2).mapToInt(Integer::parseInt).toArray());
            List<Integer> acknowledged = new ArrayList<>();
            if (isResumed) {
                Files.readAllLines(EARLIER_WRITES).forEach(line -> acknowledged.add(Integer.valueOf(line)));
            }
            int first = isResumed ? acknowledged.getLast() + 1 : 0;
            write(first);
            acknowledged.add(first);
            System.out.println("ready");
            writeUntil(Path.of(arguments[0]), acknowledged);
            if (Boolean.getBoolean("interrupted")) {
                beforeInterruption();
                Files.write(EARLIER_WRITES, acknowledged.stream().map(String::valueOf).toList());
            } else {
                verify(acknowledged);
            }
            Runtime.getRuntime().halt(0);
        } catch (Throwable error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    private void writeUntil(Path stop, List<Integer> acknowledged) throws InterruptedException {
        long since = System.nanoTime();
        for (int number = acknowledged.getLast() + 1; !Files.exists(stop); number++) {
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
