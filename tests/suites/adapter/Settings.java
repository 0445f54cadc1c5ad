package adapter;

import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.test.api.ClusterConfig;

/** The broker settings of a test, which are the same for both systems. */
final class Settings {
    /** The two systems have different defaults for these settings. Fewer threads start sooner. */
    private static final Map<String, String> DEFAULTS = Map.of(
        "default.replication.factor", "1",
        "num.io.threads", "2",
        "num.network.threads", "1",
        "offsets.topic.num.partitions", "5",
        "transaction.state.log.num.partitions", "50");
    private static final Set<String> OF_AUTHORIZER = Set.of("super.users", "allow.everyone.if.no.acl.found");

    static ClusterConfig withDefaults(ClusterConfig config) {
        var settings = new HashMap<>(DEFAULTS);
        settings.putAll(config.serverProperties());
        return ClusterConfig.builder(config).setServerProperties(settings).build();
    }

    /** Returns one broker's settings, without the misspelled names that Kafka ignores. */
    static Map<String, String> of(ClusterConfig config, int id) {
        var settings = new HashMap<>(config.serverProperties());
        settings.putAll(config.perServerOverrideProperties().getOrDefault(id, Map.of()));
        Set<String> known = KafkaConfig.configDef().names();
        settings.keySet().removeIf(name -> !known.contains(name) && !OF_AUTHORIZER.contains(name));
        return settings;
    }

    /** Returns one broker's settings as the object from which tests read them. */
    static KafkaConfig parsed(ClusterConfig config, int id) {
        String listener = config.brokerListenerName().value();
        var settings = of(config, id);
        settings.putAll(Map.of(
            "node.id", String.valueOf(id),
            "process.roles", "broker",
            "listeners", listener + "://localhost:0",
            "inter.broker.listener.name", listener,
            "listener.security.protocol.map", "CONTROLLER:PLAINTEXT," + listener + ":PLAINTEXT",
            "controller.listener.names", "CONTROLLER",
            "controller.quorum.voters", ExternalCluster.CONTROLLER_ID + "@localhost:0",
            // The older tests delete this directory at their end.
            "log.dirs", org.apache.kafka.test.TestUtils.tempDirectory().getPath()));
        return new KafkaConfig(settings, false);
    }
}
