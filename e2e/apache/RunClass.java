package zab;

import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Optional;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.TestSource;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** `RunClass CLASS EXCLUSIONS` runs one test class, and writes a line for each test to the file `results`. */
public final class RunClass implements TestExecutionListener {
    private final PrintStream results = new PrintStream("results");
    private final String shortName;
    private int startsBefore;

    private RunClass(String name) throws Exception {
        shortName = name.substring(name.lastIndexOf('.') + 1);
    }

    public static void main(String[] arguments) throws Exception {
        RunClass run = new RunClass(arguments[0]);
        List<String> excluded = Files.readAllLines(Path.of(arguments[1]));
        PostDiscoveryFilter filter = test -> FilterResult.includedIf(!excluded.contains(run.name(test.getSource())));
        LauncherFactory.create().execute(
                LauncherDiscoveryRequestBuilder.request()
                        .selectors(DiscoverySelectors.selectClass("org.apache.zookeeper." + arguments[0]))
                        .filters(filter)
                        // Some tests wait without a timeout. A hanging one must not keep the others from running.
                        .configurationParameter("junit.jupiter.execution.timeout.default", "5m")
                        .build(),
                run);
        System.exit(0);
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        System.out.println("=== " + name(test.getSource()));
        startsBefore = ZabProcess.STARTS.get();
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        String name = name(test.getSource());
        if (result.getThrowable().isPresent()) {
            result.getThrowable().get().printStackTrace();
            results.println("FAILED " + name + ": " + result.getThrowable().get().toString().replace('\n', ' '));
        } else if (test.isTest()) {
            boolean hasServer = ZabProcess.STARTS.get() > startsBefore || ProcessHandle.current().children().count() > 0;
            results.println((hasServer ? "passed " : "serverless ") + name);
        }
    }

    private String name(Optional<TestSource> source) {
        return shortName + (source.orElse(null) instanceof MethodSource method ? "#" + method.getMethodName() : "");
    }
}
