import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ConfigurationUtils;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * A JobManager and a TaskManager with ZooKeeper high availability, and one endless job. Each write waits for
 * the job's next checkpoint. System properties become settings.
 */
public final class Flink extends Application {
    private static final AtomicLong completed = new AtomicLong();
    private static volatile String loss;

    public static void main(String[] arguments) {
        new Flink().run(arguments);
    }

    @Override
    void start(String connectString, int[] ports) throws Exception {
        Configuration settings = Configuration.fromMap(Map.of(
                "high-availability.type", "zookeeper",
                "high-availability.zookeeper.quorum", connectString,
                "high-availability.storageDir", Path.of("jobs").toUri().toString(),
                "execution.checkpointing.dir", Path.of("checkpoints").toUri().toString(),
                "execution.checkpointing.interval", "300 ms",
                "jobmanager.bind-host", "127.0.0.1",
                "taskmanager.bind-host", "127.0.0.1",
                "rest.bind-address", "127.0.0.1",
                "rest.port", "" + ports[0]));
        settings.addAll(ConfigurationUtils.createConfiguration(System.getProperties()));
        MiniCluster cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(settings).build());
        cluster.start();
        StreamExecutionEnvironment job = new StreamExecutionEnvironment(settings).setParallelism(1);
        job.fromSequence(0, Integer.MAX_VALUE).map(new Task());
        cluster.submitJob(job.getStreamGraph().getJobGraph()).get();
    }

    @Override
    void write(int number) throws Exception {
        for (long before = completed.get(); completed.get() == before; ) {
            Thread.sleep(10);
        }
    }

    @Override
    void verify(List<Integer> acknowledged) {
        if (loss != null) {
            throw new AssertionError(loss);
        }
    }

    private static final class Task implements MapFunction<Long, Long>, CheckpointedFunction, CheckpointListener {
        @Override
        public Long map(Long value) throws InterruptedException {
            Thread.sleep(20);
            return value;
        }

        @Override
        public void initializeState(FunctionInitializationContext context) {
            long restored = context.getRestoredCheckpointId().orElse(0);
            if (restored < completed.get()) {
                loss = "the job restored checkpoint " + restored + " after it had completed " + completed;
            }
            if (completed.get() > 0) {
                restarted();
            }
        }

        @Override
        public void snapshotState(FunctionSnapshotContext context) {}

        @Override
        public void notifyCheckpointComplete(long id) {
            completed.set(id);
        }
    }
}
