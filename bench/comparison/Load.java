import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The load of Kafka's own client. It takes the orders of load_librdkafka.py and answers as that
 * does. */
class Load {
    private static final Duration PATIENCE = Duration.ofSeconds(120);
    private static final int POOL = 64;
    private static Everyday everyday;

    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.trim().split(" ");
            Map<String, String> order = new HashMap<>();
            for (int i = 1; i < words.length; i++) {
                String[] pair = words[i].split("=", 2);
                order.put(pair[0], pair[1]);
            }
            String result;
            try {
                result = switch (words[0]) {
                    case "produce" -> produce(order);
                    case "fetch" -> fetch(order);
                    case "steady" -> steady(order);
                    case "open" -> (everyday = new Everyday(order)).open(order);
                    case "offer" -> everyday.offer(order);
                    case "continue" -> new Continuous(everyday, order).start();
                    case "progress" -> everyday.continuous.progress();
                    case "count" -> everyday.continuous.count(order);
                    case "close" -> everyday.close();
                    default -> throw new IllegalArgumentException(words[0]);
                };
            } catch (Exception error) {
                result = "{\"error\": \"" + printable(error) + "\"}";
            }
            System.out.println(result);
        }
    }

    /** Describes an error with characters that need no escaping in JSON. */
    static String printable(Exception error) {
        return error.toString().replaceAll("[^ -~]|[\"\\\\]", " ");
    }

    private static String produce(Map<String, String> order) throws Exception {
        int batch = number(order, "batch_bytes");
        Properties settings = new Properties();
        settings.put("batch.size", batch);
        settings.put("linger.ms", 50);
        settings.put("buffer.memory", 64L << 20);
        byte[][] pool = new byte[POOL][number(order, "record_bytes")];
        for (byte[] value : pool) {
            new Random().nextBytes(value);
        }
        int partitions = number(order, "partitions");
        int each = Math.max(1, batch / pool[0].length);
        AtomicReference<Exception> failure = new AtomicReference<>();
        Callback callback = (place, error) -> failure.compareAndSet(null, error);
        long began = System.nanoTime();
        try (var producer = producer(order, settings)) {
            for (int i = 0; i < number(order, "records"); i++) {
                int partition = i / each % partitions;
                producer.send(record(order, partition, pool[i % POOL]), callback);
            }
            producer.flush();
            long took = System.nanoTime() - began;
            raise(failure);
            return seconds(took);
        }
    }

    private static String fetch(Map<String, String> order) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", order.get("bootstrap"));
        settings.put("enable.auto.commit", false);
        List<TopicPartition> all = new ArrayList<>();
        for (int i = 0; i < number(order, "partitions"); i++) {
            all.add(new TopicPartition(order.get("topic"), i));
        }
        ByteArrayDeserializer bytes = new ByteArrayDeserializer();
        try (var consumer = new KafkaConsumer<>(settings, bytes, bytes)) {
            long began = System.nanoTime();
            consumer.assign(all);
            consumer.seekToBeginning(all);
            for (int left = number(order, "records"); left > 0; ) {
                int found = consumer.poll(PATIENCE).count();
                if (found == 0) {
                    throw new TimeoutException(left + " records were not received");
                }
                left -= found;
            }
            return seconds(System.nanoTime() - began);
        }
    }

    private static String steady(Map<String, String> order) throws Exception {
        Properties settings = new Properties();
        settings.put("linger.ms", 0);
        int records = number(order, "records");
        int partitions = number(order, "partitions");
        long interval = 1_000_000_000L / number(order, "per_s");
        byte[] value = new byte[number(order, "record_bytes")];
        new Random().nextBytes(value);
        long[] latencies = new long[records];
        AtomicReference<Exception> failure = new AtomicReference<>();
        try (var producer = producer(order, settings)) {
            long began = System.nanoTime();
            for (int i = 0; i < records; i++) {
                int index = i;
                long due = began + i * interval;
                for (long left; (left = due - System.nanoTime()) > 0; ) {
                    LockSupport.parkNanos(left);
                }
                producer.send(
                        record(order, i % partitions, value),
                        (place, error) -> {
                            latencies[index] = System.nanoTime() - due;
                            failure.compareAndSet(null, error);
                        });
            }
            producer.flush();
        }
        raise(failure);
        StringBuilder text = new StringBuilder("{\"latencies_ms\": [");
        for (int i = 0; i < records; i++) {
            text.append(i == 0 ? "" : ", ");
            text.append(String.format(Locale.ROOT, "%.3f", latencies[i] / 1e6));
        }
        return text + "]}";
    }

    private static KafkaProducer<byte[], byte[]> producer(
            Map<String, String> order, Properties settings) {
        settings.put("bootstrap.servers", order.get("bootstrap"));
        if (order.containsKey("ca")) {
            settings.put("security.protocol", "SSL");
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", order.get("ca"));
        }
        settings.put("acks", "all");
        settings.put("max.request.size", 4 << 20);
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    private static ProducerRecord<byte[], byte[]> record(
            Map<String, String> order, int partition, byte[] value) {
        return new ProducerRecord<>(order.get("topic"), partition, null, value);
    }

    private static void raise(AtomicReference<Exception> failure) throws Exception {
        if (failure.get() != null) {
            throw failure.get();
        }
    }

    static int number(Map<String, String> order, String name) {
        return Integer.parseInt(order.get(name));
    }

    static int optional(Map<String, String> order, String name) {
        return order.containsKey(name) ? number(order, name) : 0;
    }

    private static String seconds(long nanoseconds) {
        return String.format(Locale.ROOT, "{\"seconds\": %.6f}", nanoseconds / 1e9);
    }
}
