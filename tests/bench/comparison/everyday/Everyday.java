import java.io.FileReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** An everyday load from Kafka's own client. It takes the orders of librdkafka.py. */
class Everyday {
    private static final long BILLION = 1_000_000_000L;
    private static final long PATIENCE_NS = 120 * BILLION;
    private static final long SHORTEST_SLEEP_NS = 1_000_000;
    private static final int PROBE = 0;

    /** The records of one `offer`. A latency of 0 marks a record that was not received. */
    private record Window(int number, long began, int rate, long[] latencies, AtomicInteger received) {
        long due(int index) {
            return began + index * BILLION / rate;
        }
    }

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
        topics = List.of(order.get("topics").split(","));
        partitions = Load.number(order, "partitions");
        hasKeys = Load.number(order, "has_keys") == 1;
        value = new byte[Load.number(order, "record_bytes")];
        random.nextBytes(value);
    }

    String open(Map<String, String> order) throws Exception {
        Properties settings = new Properties();
        try (var file = new FileReader(order.get("settings"))) {
            settings.load(file);
        }
        for (int i = 0; i < Load.number(order, "producers"); i++) {
            producers.add(new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer()));
        }
        for (String topic : topics) {
            settings.put("group.id", order.get("group") + "-" + topic);
            for (int i = 0; i < Load.number(order, "members"); i++) {
                members.add(new Member(settings, topic));
            }
        }
        members.forEach(Thread::start);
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

    private boolean isAssigned() {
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
                    producers.get(sent++ % producers.size()).send(record, delivered);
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
        for (int i = 0; i < latencies.length; i++) {
            for (long left; (left = now.due(i) - System.nanoTime()) > 0; ) {
                LockSupport.parkNanos(Math.max(left, SHORTEST_SLEEP_NS));
            }
            var record = numbered(now.number, i);
            producers.get(random.nextInt(producers.size())).send(record, delivered);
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
        return String.format(
                Locale.ROOT, "{\"p50_ms\": %.3f, \"p99_ms\": %.3f}", percentile(sorted, 0.5), percentile(sorted, 0.99));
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
        producers.forEach(producer -> producer.close(Duration.ZERO));
        members.forEach(member -> member.consumer.wakeup());
        for (Member member : members) {
            member.join();
        }
        return "{}";
    }

    private class Member extends Thread implements ConsumerRebalanceListener {
        final KafkaConsumer<byte[], byte[]> consumer;
        volatile int assigned;

        Member(Properties settings, String topic) {
            consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.subscribe(List.of(topic), this);
            setDaemon(true);
        }

        @Override
        public void run() {
            try (consumer) {
                while (true) {
                    consumer.poll(Duration.ofSeconds(1)).forEach(this::receive);
                }
            } catch (WakeupException closed) {
                // `close` has ended the load.
            } catch (RuntimeException error) {
                failure = error;
                if (continuous != null) {
                    continuous.consumerFailed(error);
                }
            }
        }

        private void receive(ConsumerRecord<byte[], byte[]> record) {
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

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> added) {
            assigned = consumer.assignment().size();
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> revoked) {
            assigned = 0;
        }
    }
}
