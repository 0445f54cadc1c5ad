import static org.junit.jupiter.api.Assertions.assertEquals;

import java.net.URI;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.testcontainers.junit.jupiter.Container;
import org.testcontainers.junit.jupiter.Testcontainers;

@Testcontainers
class OrdersTest {
    @Container
    static final QuorateContainer QUORATE = new QuorateContainer("quorate-broker:latest");

    @Test
    void anOrderIsWrittenAndRead() throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", QUORATE.getBootstrapServers(),
            "group.id", "shop",
            "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "one")).get();
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            assertEquals("one", consumer.poll(Duration.ofSeconds(60)).iterator().next().value());
        }
    }

    @Test
    void theSchemaRegistryStartsEmpty() throws Exception {
        try (var body = URI.create(QUORATE.getSchemaRegistryUrl() + "/subjects").toURL().openStream()) {
            assertEquals("[]", new String(body.readAllBytes()));
        }
    }
}
