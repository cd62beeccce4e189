import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import kafka.server.KafkaConfig;
import kafka.server.KafkaServer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;
import org.apache.kafka.common.utils.Time;
import scala.Option;

/** Two brokers. Each write creates a replicated topic, and sends a record to it. */
public final class Kafka extends Application {
    private final List<KafkaServer> brokers = new ArrayList<>();
    private Map<String, Object> clientSettings;
    private Admin admin;
    private KafkaProducer<Integer, Integer> producer;
    private int controllerEpoch = 1;

    public static void main(String[] arguments) {
        new Kafka().run(arguments);
    }

    @Override
    void start(String connectString, int[] ports) {
        for (int id = 0; id < 2; id++) {
            KafkaConfig config = new KafkaConfig(Map.of(
                    "zookeeper.connect", connectString + "/kafka",
                    "broker.id", "" + id,
                    "listeners", "PLAINTEXT://127.0.0.1:" + ports[id],
                    "log.dirs", "broker-" + id,
                    "log.cleaner.enable", "false",
                    "auto.create.topics.enable", "false"));
            brokers.add(new KafkaServer(config, Time.SYSTEM, Option.empty(), false));
            brokers.get(id).startup();
        }
        clientSettings = Map.of("bootstrap.servers", "127.0.0.1:" + ports[1]);
        admin = Admin.create(clientSettings);
        producer = new KafkaProducer<>(clientSettings, new IntegerSerializer(), new IntegerSerializer());
    }

    @Override
    void write(int number) throws Exception {
        admin.createTopics(List.of(new NewTopic("topic-" + number, 1, (short) 2))).all().get();
        producer.send(new ProducerRecord<>("topic-" + number, number)).get();
        for (KafkaServer broker : brokers) {
            for (; controllerEpoch < broker.kafkaController().epoch(); controllerEpoch++) {
                restarted();
            }
        }
    }

    @Override
    void verify(List<Integer> acknowledged) throws Exception {
        // The first broker is the controller. The second takes over only if its watch has survived.
        brokers.get(0).shutdown();
        admin.createTopics(List.of(new NewTopic("last", 1, (short) 1))).all().get();

        var consumer = new KafkaConsumer<>(clientSettings, new IntegerDeserializer(), new IntegerDeserializer());
        consumer.assign(acknowledged.stream().map(number -> new TopicPartition("topic-" + number, 0)).toList());
        consumer.seekToBeginning(consumer.assignment());
        List<Integer> found = new ArrayList<>();
        for (int polls = 0; polls < 60 && found.size() < acknowledged.size(); polls++) {
            consumer.poll(Duration.ofSeconds(1)).forEach(record -> found.add(record.value()));
        }
        expectAll(acknowledged, found);
    }
}
