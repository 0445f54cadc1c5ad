import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetOutOfRangeException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Takes a tiered topic through its life, and prints what clients see at each step: BOOTSTRAP. */
class Tiered {
    static final TopicPartition PARTITION = new TopicPartition("tiered", 0);
    static final String ENABLED = "remote.storage.enable=true";
    static final long TIME = System.currentTimeMillis() - 60_000;
    static final String VALUE = "v".repeat(600_000); // a segment holds one record
    static final long LAST_OFFSET = 9;
    static String bootstrap;
    static Admin admin;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        try (Admin opened = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            admin = opened;
            checkSettings();
            create(PARTITION.topic(), "segment.bytes=1048576 retention.ms=-1");
            write();
            show("plain");
            alter(ENABLED + " local.retention.bytes=1");
            await(OffsetSpec.earliestLocal(), LAST_OFFSET);
            show("tiered");
            admin.deleteRecords(Map.of(PARTITION, RecordsToDelete.beforeOffset(4))).all().get();
            show("truncated");
            alter("remote.storage.enable=false");
            alter("cleanup.policy=compact");
            alter("remote.log.copy.disable=true");
            alter("remote.log.copy.disable=true local.retention.bytes=-2");
            show("read-only");
            alter("remote.storage.enable=false remote.log.delete.on.disable=true");
            await(OffsetSpec.earliest(), LAST_OFFSET);
            show("disabled");
        }
    }

    static void checkSettings() throws Exception {
        int number = 0;
        for (String settings : List.of(
                "cleanup.policy=compact",
                "cleanup.policy=compact,delete",
                "retention.ms=1000 local.retention.ms=1000",
                "retention.ms=1000 local.retention.ms=1001",
                "retention.ms=1000 local.retention.ms=-1",
                "retention.ms=-1 local.retention.ms=-1",
                "retention.bytes=1000 local.retention.bytes=1001",
                "retention.bytes=1000 local.retention.bytes=-1",
                "local.retention.bytes=-3",
                "remote.log.copy.disable=true local.retention.ms=5")) {
            create("tiered-" + number++, ENABLED + " " + settings);
            create("plain-" + number++, settings);
        }
    }

    /** Writes three transactions of two records, aborts the second, and adds a plain record. */
    static void write() throws Exception {
        var strings = new StringSerializer();
        try (var producer = new KafkaProducer<>(client("transactional.id=t"), strings, strings)) {
            producer.initTransactions();
            for (int number = 0; number < 3; number++) {
                producer.beginTransaction();
                producer.send(record(20 * number)).get();
                producer.send(record(20 * number + 10)).get();
                if (number == 1) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                }
            }
        }
        await(OffsetSpec.latest(), LAST_OFFSET);
        try (var producer = new KafkaProducer<>(client("acks=all"), strings, strings)) {
            producer.send(record(60)).get();
        }
    }

    static ProducerRecord<String, String> record(long age) {
        return new ProducerRecord<>(PARTITION.topic(), 0, TIME + age, "key", VALUE);
    }

    static void show(String step) throws Exception {
        for (OffsetSpec spec : List.of(
                OffsetSpec.earliest(),
                OffsetSpec.latest(),
                OffsetSpec.earliestLocal(),
                OffsetSpec.latestTiered(),
                OffsetSpec.forTimestamp(TIME + 5))) {
            System.out.println(step + " " + spec.getClass().getSimpleName() + ": " + offset(spec));
        }
        for (String level : List.of("read_committed", "read_uncommitted")) {
            for (long from : List.of(0L, 4L)) {
                System.out.println(step + " " + level + " from " + from + ": " + read(level, from));
            }
        }
    }

    static Object read(String level, long from) {
        var settings = client("auto.offset.reset=none fetch.max.wait.ms=50 isolation.level=" + level);
        var strings = new StringDeserializer();
        List<Long> intact = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(settings, strings, strings)) {
            consumer.assign(List.of(PARTITION));
            consumer.seek(PARTITION, from);
            while (consumer.position(PARTITION) <= LAST_OFFSET) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    if (record.value().equals(VALUE)) {
                        intact.add(record.offset());
                    }
                }
            }
        } catch (OffsetOutOfRangeException error) {
            return "out of range";
        }
        return intact;
    }

    static long offset(OffsetSpec spec) throws Exception {
        return admin.listOffsets(Map.of(PARTITION, spec)).partitionResult(PARTITION).get().offset();
    }

    static void await(OffsetSpec spec, long least) throws Exception {
        while (offset(spec) < least) {
            Thread.sleep(100);
        }
    }

    static void create(String name, String settings) throws Exception {
        NewTopic topic = new NewTopic(name, 1, (short) 1).configs(parse(settings));
        report("create " + settings, admin.createTopics(List.of(topic)).all());
    }

    static void alter(String settings) throws Exception {
        List<AlterConfigOp> changes = new ArrayList<>();
        parse(settings).forEach((name, value) ->
                changes.add(new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET)));
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, PARTITION.topic());
        report("alter " + settings, admin.incrementalAlterConfigs(Map.of(topic, changes)).all());
    }

    static void report(String action, Future<?> result) throws InterruptedException {
        try {
            result.get();
            System.out.println(action + ": accepted");
        } catch (ExecutionException error) {
            System.out.println(action + ": " + error.getCause().getClass().getSimpleName());
        }
    }

    static Map<String, Object> client(String settings) {
        return new HashMap<>(parse("bootstrap.servers=" + bootstrap + " " + settings));
    }

    static Map<String, String> parse(String settings) {
        Map<String, String> found = new HashMap<>();
        for (String setting : settings.split(" ")) {
            found.put(setting.split("=")[0], setting.split("=")[1]);
        }
        return found;
    }
}
