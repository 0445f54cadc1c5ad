import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The Java load program of `bench/exactly_once.py`. `librdkafka.py` describes its orders; in
 * addition, `stream` starts a `CountingApplication`, which `count` and `stop` then refer to. */
public class ExactlyOnce {
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final List<Future<?>> running = new ArrayList<>();
    private final AtomicLong commits = new AtomicLong();
    private volatile boolean isStopped;
    private CountingApplication application;

    public static void main(String[] arguments) throws Exception {
        var program = new ExactlyOnce();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            Map<String, String> order = new HashMap<>();
            for (String word : line.split(" ")) {
                String[] parts = word.split("=", 2);
                order.put(parts.length == 1 ? "verb" : parts[0], parts[parts.length - 1]);
            }
            try {
                program.run(order);
                System.out.println("{\"count\": " + program.count() + "}");
            } catch (Exception error) {
                System.out.println("{\"error\": \"" + error.toString().replaceAll("[\"\\\\\\s]", " ") + "\"}");
            }
        }
        System.exit(0);
    }

    private void run(Map<String, String> order) throws Exception {
        var settings = new Properties();
        if (order.containsKey("settings")) {
            try (var file = new FileReader(order.get("settings"))) {
                settings.load(file);
            }
        }
        switch (order.get("verb")) {
            case "commit" -> {
                isStopped = false;
                for (int number = 0; number < Integer.parseInt(order.get("producers")); number++) {
                    String name = order.get("name") + "-" + number;
                    int width = Integer.parseInt(order.get("partitions"));
                    Callable<Void> work = () -> commit(settings, name, order.get("topic"), width);
                    running.add(threads.submit(work));
                }
            }
            case "stream" -> application = new CountingApplication(settings, order);
            case "stop" -> {
                isStopped = true;
                for (var one : running) {
                    one.get();
                }
                running.clear();
                if (application != null) {
                    application.finish();
                }
            }
            default -> {}
        }
    }

    private long count() throws Exception {
        for (var one : running) {
            if (one.isDone()) {
                one.get();
            }
        }
        return application == null ? commits.get() : application.count();
    }

    private Void commit(Properties shared, String name, String topic, int width) throws Exception {
        var settings = new Properties();
        settings.putAll(shared);
        settings.put("transactional.id", name);
        settings.put("group.id", name);
        var bytes = new ByteArraySerializer();
        var unread = new ByteArrayDeserializer();
        try (var producer = new KafkaProducer<>(settings, bytes, bytes);
                var consumer = new KafkaConsumer<>(settings, unread, unread)) {
            var group = consumer.groupMetadata();
            producer.initTransactions();
            for (long offset = 1; !isStopped; offset++) {
                long due = System.nanoTime() + 100_000_000;
                producer.beginTransaction();
                for (int partition = 0; partition < width; partition++) {
                    producer.send(new ProducerRecord<>(topic, partition, null, new byte[200]));
                }
                var offsets = Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(offset));
                producer.sendOffsetsToTransaction(offsets, group);
                producer.commitTransaction();
                commits.incrementAndGet();
                Thread.sleep(Math.max(0, due - System.nanoTime()) / 1_000_000);
            }
        }
        return null;
    }
}
