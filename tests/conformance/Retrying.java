import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A member of the share group "workers" that releases each record with the value "bad".
 *
 * Arguments: bootstrap servers, user, password, CA file. For each delivery, it prints the value, the
 * delivery count, the number of headers, the longest throttle time so far and a time, both in
 * milliseconds. It runs until it is killed.
 */
public class Retrying {
    static long throttleMs(KafkaShareConsumer<?, ?> member) {
        return member.metrics().values().stream()
            .filter(one -> one.metricName().name().equals("fetch-throttle-time-max"))
            .mapToLong(one -> ((Double) one.metricValue()).longValue()).max().orElseThrow();
    }

    public static void main(String[] arguments) {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", arguments[0],
            "group.id", "workers", "share.acknowledgement.mode", "explicit",
            "security.protocol", "SASL_SSL", "sasl.mechanism", "PLAIN",
            "ssl.truststore.type", "PEM", "ssl.truststore.location", arguments[3]));
        settings.put("sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule"
            + " required username=" + arguments[1] + " password=" + arguments[2] + ";");
        KafkaShareConsumer<String, String> member = new KafkaShareConsumer<>(
            settings, new StringDeserializer(), new StringDeserializer());
        member.subscribe(List.of("jobs"));
        while (true) {
            for (ConsumerRecord<String, String> one : member.poll(Duration.ofMillis(200))) {
                System.out.println(one.value() + " " + one.deliveryCount().get() + " "
                    + one.headers().toArray().length + " " + throttleMs(member) + " "
                    + System.nanoTime() / 1_000_000);
                boolean isBad = one.value().equals("bad");
                member.acknowledge(one, isBad ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
            }
            member.commitSync();
        }
    }
}
