import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;

/** Kafka Streams counts words exactly once, through a repartition topic and a changelog. One thread
 * writes the words, and another one checks that the counts of each word go up in steps of one. */
class CountingApplication {
    private static final int WORDS = 1_000;

    private final KafkaStreams streams;
    private final FutureTask<Void> writer;
    private final FutureTask<Void> reader;
    private final AtomicLong counted = new AtomicLong();
    private volatile long written;
    private volatile boolean isWriting = true;
    private volatile boolean isReading = true;

    CountingApplication(Properties shared, Map<String, String> order) {
        var settings = new Properties();
        settings.putAll(shared);
        settings.put("application.id", "counting");
        settings.put("state.dir", order.get("folder"));
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("replication.factor", 3);
        settings.put("num.stream.threads", order.get("threads"));
        settings.put("statestore.cache.max.bytes", 0);
        settings.put("dsl.store.suppliers.class", BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        var builder = new StreamsBuilder();
        builder.<String, String>stream("words")
            .groupBy((key, word) -> word)
            .count()
            .toStream()
            .mapValues(count -> count.toString())
            .to("counts");
        streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> StreamThreadExceptionResponse.REPLACE_THREAD);
        streams.start();
        writer = new FutureTask<>(() -> write(shared, Integer.parseInt(order.get("rate"))), null);
        reader = new FutureTask<>(() -> read(shared), null);
        new Thread(writer).start();
        new Thread(reader).start();
    }

    /** Returns the number of words that were counted. Throws if a count was wrong. */
    long count() throws Exception {
        for (var task : List.of(writer, reader)) {
            if (task.isDone()) {
                task.get();
            }
        }
        return counted.get();
    }

    /** Waits until every word is counted, and checks that no word is counted twice. */
    void finish() throws Exception {
        isWriting = false;
        writer.get();
        while (count() < written) {
            Thread.sleep(100);
        }
        streams.close();
        isReading = false;
        reader.get();
        if (count() != written) {
            throw new IllegalStateException(written + " words were written, and " + count() + " counted");
        }
    }

    private void write(Properties settings, int rate) {
        var text = Serdes.String().serializer();
        try (var producer = new KafkaProducer<>(settings, text, text)) {
            for (long began = System.nanoTime(); isWriting; written++) {
                LockSupport.parkNanos(began + written * 1_000_000_000 / rate - System.nanoTime());
                producer.send(new ProducerRecord<>("words", "key-" + written, "word-" + written % WORDS));
            }
        }
    }

    private void read(Properties shared) {
        var settings = new Properties();
        settings.putAll(shared);
        settings.put("group.id", "checking");
        settings.put("isolation.level", "read_committed");
        settings.put("auto.offset.reset", "earliest");
        var text = Serdes.String().deserializer();
        Map<String, Long> counts = new HashMap<>();
        try (var consumer = new KafkaConsumer<>(settings, text, text)) {
            consumer.assign(consumer.partitionsFor("counts").stream()
                .map(one -> new TopicPartition(one.topic(), one.partition()))
                .toList());
            for (boolean hasMore = true; isReading || hasMore; ) {
                boolean isLast = !isReading;
                var records = consumer.poll(Duration.ofSeconds(1));
                hasMore = !isLast || !records.isEmpty();
                for (var record : records) {
                    long expected = counts.merge(record.key(), 1L, Long::sum);
                    if (Long.parseLong(record.value()) != expected) {
                        throw new IllegalStateException(record.key() + " has the count " + record.value() + ", expected " + expected);
                    }
                    counted.incrementAndGet();
                }
            }
        }
    }
}
