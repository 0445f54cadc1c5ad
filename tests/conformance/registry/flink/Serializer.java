import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchemaUtils;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.SchemaReference;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;
import org.apache.flink.formats.avro.registry.confluent.ConfluentSchemaRegistryCoder;

/**
 * Avro with Confluent's Java client and Apache Flink's serializer. The testkit's
 * registry_clients.py describes the requests.
 */
public class Serializer {
    static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] arguments) throws Exception {
        var lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            Map<String, Object> reply;
            try {
                reply = Map.of("result", handle(JSON.readTree(lines.nextLine())));
            } catch (Exception error) {
                reply = Map.of("error", error + ", caused by " + error.getCause());
            }
            System.out.write(JSON.writeValueAsBytes(reply));
            System.out.println();
        }
    }

    static Object handle(JsonNode request) throws Exception {
        var urls = new ArrayList<String>();
        request.get("urls").forEach(url -> urls.add(url.asText()));
        var client = new CachedSchemaRegistryClient(urls, 10);
        return switch (request.get("command").asText()) {
            case "write" -> write(client, request);
            case "read" -> read(client, request.get("data").binaryValue());
            default -> new AvroSchema(request.get("schema").asText()).canonicalString();
        };
    }

    static String write(CachedSchemaRegistryClient client, JsonNode request) throws Exception {
        var subject = request.get("topic").asText() + "-value";
        var name = request.get("reference").asText();
        var item = new AvroSchema(request.get("item").asText());
        client.register(name, item);
        var reference = new SchemaReference(name, name, client.getVersion(name, item));
        var resolved = Map.of(name, item.canonicalString());
        var order = new AvroSchema(request.get("order").asText(), List.of(reference), resolved, null);
        client.register(subject, order);

        // The serializer sends the schema again, with the reference inlined.
        var output = new ByteArrayOutputStream();
        new ConfluentSchemaRegistryCoder(subject, client).writeSchema(order.rawSchema(), output);
        var value = AvroSchemaUtils.toObject(request.get("value"), order);
        var encoder = EncoderFactory.get().directBinaryEncoder(output, null);
        new GenericDatumWriter<>(order.rawSchema()).write(value, encoder);
        return Base64.getEncoder().encodeToString(output.toByteArray());
    }

    static JsonNode read(CachedSchemaRegistryClient client, byte[] data) throws Exception {
        var input = new ByteArrayInputStream(data);
        var schema = new ConfluentSchemaRegistryCoder(client).readSchema(input);
        var decoder = DecoderFactory.get().binaryDecoder(input, null);
        return JSON.readTree(new GenericDatumReader<>(schema).read(null, decoder).toString());
    }
}
