package adapter;

import static java.util.Map.entry;

import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import kafka.cluster.Partition;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import org.mockito.MockMakers;
import org.mockito.MockSettings;
import org.mockito.Mockito;
import org.mockito.stubbing.Answer;
import scala.Option;
import scala.jdk.javaapi.OptionConverters;

/**
 * Stands in for the objects of Kafka's server that tests use to find ports, topics and leaders.
 *
 * The answers come from Metadata requests to the real brokers. Every method that is not listed here
 * fails the test, so no test passes because of an invented answer.
 */
final class StandIns {
    static BrokerServer broker(ExternalCluster cluster, int id) {
        var config = Settings.parsed(cluster.config(), id);
        return of(BrokerServer.class, Map.ofEntries(
            answer("config", call -> config),
            answer("clusterId", call -> cluster.clusterId()),
            answer("boundPort", call -> cluster.port(id)),
            answer("socketServer", with("boundPort", call -> cluster.port(id))),
            answer("startup", call -> { cluster.startBroker(id); return null; }),
            answer("shutdown", call -> { cluster.shutdownBroker(id); return null; }),
            answer("awaitShutdown", call -> null),
            answer("isShutdown", call -> !cluster.isRunning(id)),
            answer("brokerState", call -> cluster.isRunning(id) ? BrokerState.RUNNING : BrokerState.NOT_RUNNING),
            answer("dataPlaneRequestProcessor", with(Map.of("brokerId", call -> id, "metadataCache", metadataCache(cluster, id)))),
            answer("groupCoordinator", with("groupMetadataTopicConfigs", call -> Map.of("cleanup.policy", "compact"))),
            answer("metadataCache", metadataCache(cluster, id)),
            answer("replicaManager", with("onlinePartition", call -> replica(cluster, id, call.getArgument(0)))),
            // Without a loader, Kafka's helpers rely on the wait in `controller`.
            answer("sharedServer", with("loader", call -> null))));
    }

    static ControllerServer controller(ExternalCluster cluster) {
        Answer<?> topicIds = call -> CompletableFuture.completedFuture(cluster.metadata().topics().stream()
            .collect(Collectors.toMap(MetadataResponseTopic::name, MetadataResponseTopic::topicId)));
        // Kafka's helpers read this offset only to wait until all brokers have the same metadata.
        Answer<?> endOffset = call -> {
            cluster.ensureConsistentMetadata();
            return new LogOffsetMetadata(0);
        };
        return of(ControllerServer.class, Map.of(
            "controller", with("findAllTopicIds", topicIds),
            "raftManager", with("raftLog", with("endOffset", endOffset))));
    }

    private static Answer<?> metadataCache(ExternalCluster cluster, int id) {
        return with(Map.of(
            "getAliveBrokerNodes", call -> cluster.metadata(id).brokers().stream()
                .map(one -> new Node(one.nodeId(), one.host(), one.port(), one.rack())).toList(),
            "getPartitionLeaderEndpoint", call -> partition(cluster, id, call.getArgument(0), call.getArgument(1))
                .map(one -> one.leaderId() < 0 ? Node.noNode() : new Node(one.leaderId(), "localhost", cluster.port(one.leaderId()))),
            "hasAliveBroker", call -> cluster.metadata(id).brokers().find(call.<Integer>getArgument(0).intValue()) != null,
            "contains", call -> topic(cluster, id, call.getArgument(0)).isPresent(),
            "numPartitions", call -> topic(cluster, id, call.getArgument(0)).map(one -> one.partitions().size()),
            "getLeaderAndIsr", call -> partition(cluster, id, call.getArgument(0), call.getArgument(1)).map(one ->
                new LeaderAndIsr(one.leaderId(), one.leaderEpoch(), one.isrNodes(), LeaderRecoveryState.RECOVERED, 0))));
    }

    private static Option<Partition> replica(ExternalCluster cluster, int id, TopicPartition wanted) {
        return OptionConverters.toScala(partition(cluster, id, wanted.topic(), wanted.partition())
            .filter(one -> cluster.isRunning(id) && one.replicaNodes().contains(id))
            .map(one -> of(Partition.class, Map.of(
                "getLeaderEpoch", call -> one.leaderEpoch(),
                "leaderReplicaIdOpt", call -> Option.when(one.leaderId() >= 0, one::leaderId),
                "leaderLogIfLocal", call -> Option.when(one.leaderId() == id, () -> of(UnifiedLog.class, Map.of()))))));
    }

    private static Optional<MetadataResponseTopic> topic(ExternalCluster cluster, int id, String name) {
        return Optional.ofNullable(cluster.metadata(id).topics().find(name));
    }

    private static Optional<MetadataResponsePartition> partition(ExternalCluster cluster, int id, String name, int index) {
        return topic(cluster, id, name)
            .flatMap(topic -> topic.partitions().stream().filter(one -> one.partitionIndex() == index).findAny());
    }

    // -- building stand-ins

    static RuntimeException internal(String what) {
        return new UnsupportedOperationException("The test needs Kafka's internals: " + what);
    }

    static MockSettings subclass() {
        return Mockito.withSettings().mockMaker(MockMakers.SUBCLASS).stubOnly();
    }

    /** Returns an object that has only the methods with these names. */
    static <T> T of(Class<T> type, Map<String, Answer<?>> methods) {
        return Mockito.mock(type, subclass().defaultAnswer(call -> {
            String name = call.getMethod().getName();
            if (name.equals("toString")) {
                return type.getSimpleName();
            }
            if (!methods.containsKey(name)) {
                throw internal(type.getSimpleName() + "." + name);
            }
            return methods.get(name).answer(call);
        }));
    }

    /** Answers a getter with another stand-in. */
    private static Answer<?> with(Map<String, Answer<?>> methods) {
        return call -> of(call.getMethod().getReturnType(), methods);
    }

    private static Answer<?> with(String method, Answer<?> answer) {
        return with(Map.of(method, answer));
    }

    private static Map.Entry<String, Answer<?>> answer(String method, Answer<?> answer) {
        return entry(method, answer);
    }
}
