package adapter;

import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.junit.RaftClusterInvocationContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.TestTemplateInvocationContext;

/**
 * Apache Kafka's brokers and a separate controller. They run in the JVM of the tests, because a new
 * JVM for each broker would take longer than most tests. The tests reach only their ports.
 */
final class KafkaBrokers implements Brokers {
    private final ClusterInstance cluster;

    KafkaBrokers(ClusterConfig config) {
        cluster = clusterOf(new RaftClusterInvocationContext("", config, false));
        cluster.start();
    }

    /** Returns the unstarted cluster that Kafka's own extension would pass to a test. */
    static ClusterInstance clusterOf(TestTemplateInvocationContext invocation) {
        for (var extension : invocation.getAdditionalExtensions()) {
            if (extension instanceof ParameterResolver resolver) {
                return (ClusterInstance) resolver.resolveParameter(null, null);
            }
        }
        throw new IllegalStateException("Kafka's extension no longer provides a ClusterInstance");
    }

    public int port(int id) {
        return cluster.brokers().get(id).boundPort(cluster.clientListener());
    }

    public void stop(int id) {
        cluster.shutdownBroker(id);
    }

    public void restart(int id) {
        cluster.startBroker(id);
    }

    public void close() {
        cluster.stop();
    }
}
