import java.io.FileReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** An everyday load from Kafka's own client. It takes the orders of librdkafka.py. */
class Everyday {
    private static final long BILLION = 1_000_000_000L;
    private static final long PATIENCE_NS = 120 * BILLION;
    private static final long SHORTEST_SLEEP_NS = 1_000_000;
    private static final int PROBE = 0;
    private static final int SHORT_LIVED_AT_ONCE = 32;

    /** The records of one `offer`. A latency of 0 marks a record that was not received. */
    private record Window(int number, long began, int rate, long[] latencies, AtomicInteger received) {
        long due(int index) {
            return began + index * BILLION / rate;
        }
    }

    /** How the application uses its clients: `Load.pattern` of loads.py. */
    final String pattern;
    private final int connectsEvery;
    private final Properties settings = new Properties();
    private final List<Transactions> transactions = new ArrayList<>();
    private final ExecutorService shortLived = Executors.newFixedThreadPool(SHORT_LIVED_AT_ONCE);
    private final List<String> topics;
    private final int partitions;
    private final boolean hasKeys;
    private final byte[] value;
    private final Random random = new Random();
    final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
    private final List<Member> members = new ArrayList<>();
    private final Set<TopicPartition> probed = ConcurrentHashMap.newKeySet();
    private volatile Window window = new Window(PROBE, 0, 1, new long[0], new AtomicInteger());
    volatile Continuous continuous;
    private volatile Exception failure;
    private final Callback delivered = (place, error) -> failure = error == null ? failure : error;

    Everyday(Map<String, String> order) {
        pattern = order.getOrDefault("pattern", "");
        connectsEvery = Load.optional(order, "connects_every");
        topics = List.of(order.get("topics").split(","));
        partitions = Load.number(order, "partitions");
        hasKeys = Load.number(order, "has_keys") == 1;
        value = new byte[Load.number(order, "record_bytes")];
        random.nextBytes(value);
    }

    String open(Map<String, String> order) throws Exception {
        try (var file = new FileReader(order.get("settings"))) {
            settings.load(file);
        }
        for (String topic : topics) {
            for (int i = 0; i < Load.number(order, "members"); i++) {
                members.add(new Member(this, with("group.id", order.get("group") + "-" + topic), topic, members.size()));
            }
        }
        for (int i = 0; i < Load.number(order, "producers"); i++) {
            if (pattern.equals("transactions")) {
                producers.add(producer(with("transactional.id", order.get("group") + "-" + i)));
                transactions.add(new Transactions(producers.get(i), members.get(i % members.size()),
                        Load.optional(order, "aborts_every"), error -> failure = error));
            } else {
                producers.add(producer(settings));
            }
        }
        members.forEach(Thread::start);
        transactions.forEach(Thread::start);
        for (var producer : producers) {
            topics.forEach(producer::partitionsFor);
        }
        long deadline = System.nanoTime() + PATIENCE_NS;
        while (!isAssigned() || probe() > 0) {
            if (System.nanoTime() > deadline) {
                throw new TimeoutException("consumers read only " + probed.size() + " partitions; " + failure);
            }
            Thread.sleep(500);
        }
        return "{}";
    }

    private Properties with(String name, String setting) {
        Properties more = (Properties) settings.clone();
        more.put(name, setting);
        return more;
    }

    private static KafkaProducer<byte[], byte[]> producer(Properties settings) {
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    private void send(int producer, ProducerRecord<byte[], byte[]> record) {
        if (transactions.isEmpty()) {
            producers.get(producer).send(record, delivered);
        } else {
            transactions.get(producer).waiting.add(record);
        }
    }

    private void connectAndSend(ProducerRecord<byte[], byte[]> record) {
        try (var producer = producer(settings)) {
            producer.send(record).get();
        } catch (Exception error) {
            failure = error;
        }
    }

    private int endedTransactions() {
        return transactions.stream().mapToInt(each -> each.ended).sum();
    }

    private boolean isAssigned() {
        if (pattern.equals("share")) {
            return true; // A share consumer does not reveal its partitions.
        }
        return members.stream().allMatch(member -> member.assigned > 0)
                && members.stream().mapToInt(member -> member.assigned).sum() == topics.size() * partitions;
    }

    /** Writes to each partition from which nothing was read yet, and returns their number. */
    private int probe() {
        int sent = 0;
        for (String topic : topics) {
            for (int partition = 0; partition < partitions; partition++) {
                if (!probed.contains(new TopicPartition(topic, partition))) {
                    var record = new ProducerRecord<byte[], byte[]>(topic, partition, null, new byte[8]);
                    send(sent++ % producers.size(), record);
                }
            }
        }
        producers.forEach(KafkaProducer::flush);
        return sent;
    }

    String offer(Map<String, String> order) throws Exception {
        int rate = Load.number(order, "per_s");
        long[] latencies = new long[rate * Load.number(order, "seconds")];
        Window now = new Window(window.number + 1, System.nanoTime(), rate, latencies, new AtomicInteger());
        window = now;
        failure = null;
        int endedBefore = endedTransactions();
        for (int i = 0; i < latencies.length; i++) {
            for (long left; (left = now.due(i) - System.nanoTime()) > 0; ) {
                LockSupport.parkNanos(Math.max(left, SHORTEST_SLEEP_NS));
            }
            var record = numbered(now.number, i);
            if (connectsEvery > 0 && i % connectsEvery == 0) {
                shortLived.execute(() -> connectAndSend(record));
            } else {
                send(random.nextInt(producers.size()), record);
            }
        }
        long deadline = System.nanoTime() + PATIENCE_NS;
        while (now.received.get() < latencies.length) {
            if (failure != null || System.nanoTime() > deadline) {
                throw new TimeoutException(
                        now.received + " of " + latencies.length + " records were received; " + failure);
            }
            Thread.sleep(10);
        }
        long[] sorted = latencies.clone();
        Arrays.sort(sorted);
        return String.format(Locale.ROOT, "{\"p50_ms\": %.3f, \"p99_ms\": %.3f, \"transactions\": %d}",
                percentile(sorted, 0.5), percentile(sorted, 0.99), endedTransactions() - endedBefore);
    }

    ProducerRecord<byte[], byte[]> numbered(int windowNumber, int index) {
        byte[] key = hasKeys ? ByteBuffer.allocate(8).putLong(random.nextLong()).array() : null;
        byte[] numbered = ByteBuffer.wrap(value.clone()).putInt(windowNumber).putInt(index).array();
        return new ProducerRecord<>(topics.get(random.nextInt(topics.size())), key, numbered);
    }

    private static double percentile(long[] sorted, double share) {
        return sorted[(int) Math.ceil(sorted.length * share) - 1] / 1e6;
    }

    String close() throws InterruptedException {
        shortLived.shutdownNow();
        transactions.forEach(each -> each.isClosed = true);
        for (Transactions each : transactions) {
            each.join();
        }
        producers.forEach(producer -> producer.close(Duration.ZERO));
        members.forEach(Member::wakeup);
        for (Member member : members) {
            member.join();
        }
        return "{}";
    }

    void consumerFailed(Exception error) {
        failure = error;
        if (continuous != null) {
            continuous.consumerFailed(error);
        }
    }

    void receive(ConsumerRecord<byte[], byte[]> record) {
        ByteBuffer numbers = ByteBuffer.wrap(record.value());
        int number = numbers.getInt(), index = numbers.getInt();
        Window now = window;
        if (number == PROBE) {
            probed.add(new TopicPartition(record.topic(), record.partition()));
        } else if (number == Continuous.WINDOW) {
            continuous.received(index);
        } else if (number == now.number && now.latencies[index] == 0) {
            now.latencies[index] = Math.max(1, System.nanoTime() - now.due(index));
            now.received.incrementAndGet();
        }
    }
}
