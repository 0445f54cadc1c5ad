package adapter;

import static org.apache.kafka.test.TestUtils.waitForCondition;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;

import java.io.IOException;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import kafka.server.ControllerServer;
import kafka.server.KafkaBroker;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.UpdateFeaturesOptions;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.JaasUtils;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.api.Type;
import org.apache.kafka.server.IntegrationTestUtils;
import org.apache.kafka.server.fault.FaultHandlerException;

/** A `ClusterInstance` that learns all about its brokers through the Kafka protocol. */
public final class ExternalCluster implements ClusterInstance {
    static final int CONTROLLER_ID = 3000;
    private static final int PATIENCE_MS = 30_000;

    private final ClusterConfig config;
    private final Map<Integer, KafkaBroker> standIns = new TreeMap<>();
    private final ControllerServer controller = StandIns.controller(this);
    private final Map<Integer, Integer> ports = new ConcurrentHashMap<>();
    private final Set<Integer> running = ConcurrentHashMap.newKeySet();
    private volatile Brokers brokers;
    private volatile boolean isStopped;

    public ExternalCluster(ClusterConfig ofTest) {
        config = Settings.withDefaults(ofTest);
        for (int id = 0; id < config.numBrokers(); id++) {
            standIns.put(id, StandIns.broker(this, id));
        }
    }

    // -- starting and stopping

    public void start() {
        if (!started()) {
            brokers = Brokers.start(config);
            standIns.keySet().forEach(id -> ports.put(id, brokers.port(id)));
            running.addAll(standIns.keySet());
            assertDoesNotThrow(this::waitForReadyBrokers);
            config.features().forEach((feature, level) -> assertDoesNotThrow(() -> lower(feature.featureName(), level)));
        }
    }

    /** Kafka is formatted with a test's feature versions, but Quorate starts with the highest ones. */
    private void lower(String feature, short level) throws Exception {
        try (var admin = admin()) {
            var current = admin.describeFeatures().featureMetadata().get().finalizedFeatures().get(feature);
            if (current != null && current.maxVersionLevel() > level) {
                var update = new FeatureUpdate(level, FeatureUpdate.UpgradeType.SAFE_DOWNGRADE);
                admin.updateFeatures(Map.of(feature, update), new UpdateFeaturesOptions()).all().get();
            }
        }
    }

    public void stop() {
        isStopped = true;
        running.clear();
        if (started()) {
            brokers.close();
        }
    }

    public void shutdownBroker(int id) {
        if (running.remove(id)) {
            brokers.stop(id);
        }
    }

    public void startBroker(int id) {
        if (!isRunning(id)) {
            brokers.restart(id);
            ports.put(id, brokers.port(id));
            running.add(id);
        }
    }

    public boolean started() { return brokers != null; }
    public boolean stopped() { return isStopped; }
    boolean isRunning(int id) { return running.contains(id); }

    // -- the cluster's description

    public Type type() { return Type.KRAFT; }
    public ClusterConfig config() { return config; }
    public Map<Integer, KafkaBroker> brokers() { return new TreeMap<>(standIns); }
    public Map<Integer, ControllerServer> controllers() { return Map.of(CONTROLLER_ID, controller); }
    public Set<Integer> controllerIds() { return controllers().keySet(); }
    public ListenerName clientListener() { return config.brokerListenerName(); }
    public ListenerName controllerListenerName() { return config.controllerListenerName(); }
    public String clusterId() { return metadata().clusterId(); }
    public Map<String, Object> setClientSslConfig(Map<String, Object> settings) { return settings; }
    int port(int id) { return ports.get(id); }

    public String bootstrapServers() {
        return standIns.keySet().stream().map(id -> "localhost:" + port(id)).collect(Collectors.joining(","));
    }

    MetadataResponseData metadata() {
        return metadata(Collections.min(running));
    }

    /** Returns what one broker reports about all topics. Another broker answers for a stopped one. */
    MetadataResponseData metadata(int id) {
        if (!isRunning(id)) {
            return metadata();
        }
        return assertDoesNotThrow(() -> {
            try (var socket = new Socket("localhost", port(id))) {
                socket.setSoTimeout(PATIENCE_MS);
                socket.setTcpNoDelay(true);
                if (config.brokerSecurityProtocol() == SecurityProtocol.SASL_PLAINTEXT) {
                    authenticate(socket);
                }
                var request = MetadataRequest.Builder.allTopics().build();
                return IntegrationTestUtils.<MetadataResponse>sendAndReceive(request, socket).data();
            }
        });
    }

    private static void authenticate(Socket socket) throws IOException {
        var handshake = new SaslHandshakeRequestData().setMechanism("PLAIN");
        IntegrationTestUtils.sendAndReceive(new SaslHandshakeRequest.Builder(handshake).build(), socket);
        String token = "\0" + JaasUtils.KAFKA_PLAIN_ADMIN + "\0" + JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD;
        var login = new SaslAuthenticateRequestData().setAuthBytes(token.getBytes(StandardCharsets.UTF_8));
        IntegrationTestUtils.sendAndReceive(new SaslAuthenticateRequest.Builder(login).build(), socket);
    }

    // -- waiting

    public void waitForReadyBrokers() throws InterruptedException {
        waitForCondition(
            () -> running.stream().allMatch(id -> metadata(id).brokers().size() >= running.size()),
            PATIENCE_MS, "The brokers do not list each other");
    }

    public void waitTopicDeletion(String topic) throws InterruptedException {
        waitForCondition(
            () -> running.stream().allMatch(id -> metadata(id).topics().find(topic) == null),
            PATIENCE_MS, "A broker still lists " + topic);
    }

    public void ensureConsistentMetadata(Collection<KafkaBroker> ignored, Collection<ControllerServer> unused)
            throws InterruptedException {
        waitForCondition(
            () -> running.size() < 2 || running.stream().map(this::leaders).distinct().count() == 1,
            PATIENCE_MS, "The brokers list different partitions or leaders");
    }

    private Set<List<Object>> leaders(int id) {
        var leaders = new HashSet<List<Object>>();
        for (var topic : metadata(id).topics()) {
            topic.partitions().forEach(one -> leaders.add(List.of(topic.name(), one.partitionIndex(), one.leaderId())));
        }
        return leaders;
    }

    public void waitAcls(AclBindingFilter filter, Collection<AccessControlEntry> entries) throws InterruptedException {
        try (var admin = admin()) {
            waitForCondition(() -> {
                var found = admin.describeAcls(filter).values().get().stream().map(AclBinding::entry);
                return found.collect(Collectors.toSet()).equals(Set.copyOf(entries));
            }, PATIENCE_MS, "The ACLs are not " + entries);
        }
    }

    // -- what only Kafka's own test cluster has

    public String bootstrapControllers() { throw StandIns.internal("the controllers' addresses"); }
    public Optional<FaultHandlerException> firstFatalException() { throw StandIns.internal("the fault handler"); }
    public Optional<FaultHandlerException> firstNonFatalException() { return firstFatalException(); }

    public void restartBroker(int id, Map<String, Object> settings) {
        throw StandIns.internal("KafkaClusterTestKit.restartBroker");
    }

    public void restartBrokersWithSwappedClientListenerPorts(int first, int second) {
        throw StandIns.internal("KafkaClusterTestKit.restartBrokersWithSwappedClientListenerPorts");
    }
}
