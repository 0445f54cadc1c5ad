package adapter;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.net.Socket;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.utils.Utils;

/** Quorate's brokers, which are processes of `cluster_server.py`. That file defines the commands. */
final class QuorateBrokers implements Brokers {
    private static final ObjectMapper JSON = new ObjectMapper();
    private final Socket server;
    private final BufferedReader answers;
    private final List<Relay> relays = new ArrayList<>();

    QuorateBrokers(ClusterConfig config) {
        try {
            server = new Socket("127.0.0.1", Integer.getInteger("adapter.port"));
            answers = new BufferedReader(new InputStreamReader(server.getInputStream(), UTF_8));
            while (relays.size() < config.numBrokers()) {
                relays.add(new Relay());
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        var brokers = IntStream.range(0, relays.size())
            .mapToObj(id -> Map.of("id", realId(id), "advertised", port(id), "settings", Settings.of(config, id)));
        JsonNode ports = ask(Map.of(
            "test", Thread.currentThread().getName(),
            "listener", config.brokerListenerName().value(),
            "protocol", config.brokerSecurityProtocol().name,
            "brokers", brokers.toList())).get("ports");
        IntStream.range(0, relays.size()).forEach(id -> relays.get(id).forwardTo(ports.get(id).asInt()));
    }

    private static int realId(int id) {
        return id == 0 ? Relay.FIRST_ID : id;
    }

    public int port(int id) {
        return relays.get(id).port();
    }

    public void stop(int id) {
        ask(Map.of("stop", realId(id)));
    }

    public void restart(int id) {
        ask(Map.of("restart", realId(id)));
    }

    public void close() {
        relays.forEach(relay -> Utils.closeQuietly(relay, "a relay"));
        Utils.closeQuietly(server, "the connection to the cluster server");
    }

    private synchronized JsonNode ask(Map<String, Object> command) {
        try {
            server.getOutputStream().write((JSON.writeValueAsString(command) + "\n").getBytes(UTF_8));
            JsonNode answer = JSON.readTree(answers.readLine());
            if (answer.has("error")) {
                throw new IllegalStateException(answer.get("error").asText());
            }
            return answer;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
