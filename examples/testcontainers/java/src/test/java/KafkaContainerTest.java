import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Runs Quorate in the classes that Testcontainers has for Kafka. */
class KafkaContainerTest {
    static final DockerImageName IMAGE = DockerImageName.parse("quorate-broker");
    static final DockerImageName CONFLUENT = IMAGE.asCompatibleSubstituteFor("confluentinc/cp-kafka");

    @Test
    void replacesTheImageOfApache() throws Exception {
        try (var kafka = new KafkaContainer(IMAGE.asCompatibleSubstituteFor("apache/kafka"))) {
            start(kafka, 9092);
            writeOrder(kafka.getBootstrapServers());
        }
    }

    @Test
    void replacesTheImageOfConfluent() throws Exception {
        try (var kafka = new ConfluentKafkaContainer(CONFLUENT)) {
            start(kafka, 9092);
            writeOrder(kafka.getBootstrapServers());
        }
    }

    @Test
    @SuppressWarnings("deprecation")
    void replacesTheImageOfConfluentWithZooKeeper() throws Exception {
        try (var kafka = new org.testcontainers.containers.KafkaContainer(CONFLUENT)) {
            kafka.setPortBindings(List.of("127.0.0.1::9093", "127.0.0.1::2181"));
            kafka.withStartupTimeout(Duration.ofMinutes(3)).start();
            writeOrder(kafka.getBootstrapServers());
        }
    }

    static void start(GenericContainer<?> kafka, int port) {
        kafka.setPortBindings(List.of("127.0.0.1::" + port)); // a free port, for this machine only
        kafka.withStartupTimeout(Duration.ofMinutes(3)).start();
    }

    static void writeOrder(String brokers) throws Exception {
        var text = new StringSerializer();
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", brokers), text, text)) {
            assertEquals(0, producer.send(new ProducerRecord<>("orders", "one")).get().offset());
        }
    }
}
