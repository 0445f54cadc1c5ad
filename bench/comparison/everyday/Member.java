import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** A member of a consumer group or a share group, which passes its records to the load. */
class Member extends Thread implements ConsumerRebalanceListener {
    private static final Duration POLL = Duration.ofSeconds(1);

    volatile int assigned;
    volatile ConsumerGroupMetadata group;
    private final Everyday load;
    private KafkaConsumer<byte[], byte[]> consumer;
    private KafkaShareConsumer<byte[], byte[]> shareConsumer;
    private final Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();

    Member(Everyday load, Properties common, String topic, int number) {
        this.load = load;
        Properties settings = (Properties) common.clone();
        settings.putAll(switch (load.pattern) {
            case "commit" -> Map.of("enable.auto.commit", "false");
            case "transactions" -> Map.of("enable.auto.commit", "false", "isolation.level", "read_committed");
            case "rack" -> Map.of("client.rack", "rack-" + (number % 3 + 1));
            case "kip-848" -> Map.of("group.protocol", "consumer");
            default -> Map.of();
        });
        var bytes = new ByteArrayDeserializer();
        if (load.pattern.equals("share")) {
            shareConsumer = new KafkaShareConsumer<>(settings, bytes, bytes);
            shareConsumer.subscribe(List.of(topic));
        } else {
            consumer = new KafkaConsumer<>(settings, bytes, bytes);
            consumer.subscribe(List.of(topic), this);
        }
        setDaemon(true);
    }

    @Override
    public void run() {
        try (AutoCloseable client = consumer == null ? shareConsumer : consumer) {
            while (true) {
                poll();
            }
        } catch (WakeupException closed) {
            // The load has ended.
        } catch (Exception error) {
            load.consumerFailed(error);
        }
    }

    private void poll() {
        var records = consumer == null ? shareConsumer.poll(POLL) : consumer.poll(POLL);
        records.forEach(load::receive);
        if (load.pattern.equals("commit") && !records.isEmpty()) {
            consumer.commitSync();
        } else if (load.pattern.equals("transactions")) {
            group = consumer.groupMetadata();
            synchronized (offsets) {
                offsets.putAll(records.nextOffsets());
            }
        }
    }

    /** Returns the offsets that have advanced since the previous call. */
    Map<TopicPartition, OffsetAndMetadata> takeOffsets() {
        synchronized (offsets) {
            var taken = Map.copyOf(offsets);
            offsets.clear();
            return taken;
        }
    }

    void wakeup() {
        if (consumer == null) {
            shareConsumer.wakeup();
        } else {
            consumer.wakeup();
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> added) {
        assigned = consumer.assignment().size();
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> revoked) {
        assigned = 0;
    }
}
