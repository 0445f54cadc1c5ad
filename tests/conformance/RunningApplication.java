import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The test kit's running_application.py with Kafka's own client. It has the same arguments and output. */
public class RunningApplication {
    private static final int PARTITIONS = 3;
    private static volatile boolean isStopped;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> say(thread.getName(), "failed " + error));
        new Thread(() -> produce(arguments[0], arguments[1]), "producer").start();
        for (String protocol : List.of(arguments).subList(2, arguments.length)) {
            new Thread(() -> consume(arguments[0], arguments[1], protocol), protocol).start();
        }
        System.in.read();
        isStopped = true;
    }

    private static void say(String client, String event) {
        System.out.println("java-" + client + " " + event);
    }

    private static void produce(String bootstrap, String topic) {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", bootstrap, "delivery.timeout.ms", 300_000, "max.block.ms", 300_000);
        int count = 0;
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (; !isStopped; count++) {
                String value = "java-" + count;
                producer.send(new ProducerRecord<>(topic, count % PARTITIONS, null, value), (at, error) -> say("producer",
                        error != null ? "failed " + error : "acked " + at.partition() + " " + at.offset() + " " + value));
                Thread.sleep(50);
            }
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
        say("producer", "done " + count);
    }

    private static void consume(String bootstrap, String topic, String protocol) {
        boolean hasGroup = !protocol.equals("none");
        Map<String, Object> settings = new HashMap<>(
                Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", "earliest", "enable.auto.commit", false));
        if (hasGroup) {
            settings.putAll(Map.of("group.id", "java-" + protocol, "group.protocol", protocol));
        }
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        if (hasGroup) {
            consumer.subscribe(List.of(topic));
        } else {
            consumer.assign(IntStream.range(0, PARTITIONS).mapToObj(one -> new TopicPartition(topic, one)).toList());
        }
        while (true) {
            var records = consumer.poll(Duration.ofSeconds(1));
            records.forEach(one -> say(protocol, "read " + one.partition() + " " + one.offset() + " " + one.value()));
            if (hasGroup && !records.isEmpty()) {
                try {
                    consumer.commitSync(records.nextOffsets());
                    records.nextOffsets().forEach(
                            (one, next) -> say(protocol, "committed " + one.partition() + " " + next.offset()));
                } catch (CommitFailedException | RebalanceInProgressException | RetriableException error) {
                    // The consumer joins its group again.
                }
            }
        }
    }
}
