import java.util.Map;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;

/**
 * A Spring listener prints the committed records of the topic "counts", until standard input ends.
 *
 * The container keeps its defaults, so it commits the offsets synchronously after each poll.
 */
@Configuration(proxyBeanMethods = false)
@EnableKafka
public class Listener {
    private static String bootstrap;

    @Bean
    static ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
        factory.setConsumerFactory(
            new DefaultKafkaConsumerFactory<>(settings, new StringDeserializer(), new StringDeserializer()));
        return factory;
    }

    @KafkaListener(topics = "counts", groupId = "spring")
    void listen(ConsumerRecord<String, String> record) {
        System.out.println("counted " + record.key() + " " + record.value());
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        try (var context = new AnnotationConfigApplicationContext(Listener.class)) {
            context.registerShutdownHook();
            while (System.in.read() >= 0) {}
        }
    }
}
