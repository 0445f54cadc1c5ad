package adapter;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.junit.ClusterTestExtensions;
import org.junit.jupiter.api.extension.*;

/** Replaces Kafka's JUnit extension, and passes a new `ExternalCluster` to each `@ClusterTest`. */
public final class ClusterTests implements TestTemplateInvocationContextProvider {
    /** The time limit of a test. It replaces Kafka's own limits, which assume a fast machine. */
    private static final int TEST_S = 180;

    public boolean supportsTestTemplate(ExtensionContext context) { return true; }
    public boolean mayReturnZeroTestTemplateInvocationContexts(ExtensionContext context) { return true; }

    /** Kafka runs most configurations with separate and with combined controllers. Here, each runs once. */
    public Stream<TestTemplateInvocationContext> provideTestTemplateInvocationContexts(ExtensionContext context) {
        Stream<ClusterConfig> configs = new ClusterTestExtensions().provideTestTemplateInvocationContexts(context)
            .map(invocation -> KafkaBrokers.clusterOf(invocation).config());
        return configs.distinct().map(config -> new Invocation(new ExternalCluster(config)));
    }

    /** Ends the current thread's test at the time limit. Only stopping the brokers ends a blocked read. */
    static void limitTime(ExternalCluster cluster) {
        Thread test = Thread.currentThread();
        CompletableFuture.delayedExecutor(TEST_S, TimeUnit.SECONDS).execute(() -> {
            if (!cluster.stopped()) {
                test.interrupt();
                cluster.stop();
            }
        });
    }

    private record Invocation(ExternalCluster cluster)
            implements TestTemplateInvocationContext, ParameterResolver, BeforeEachCallback, AfterEachCallback {
        public List<Extension> getAdditionalExtensions() { return List.of(this); }
        public Object resolveParameter(ParameterContext parameter, ExtensionContext context) { return cluster; }

        public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
            return parameter.getParameter().getType() == ClusterInstance.class;
        }

        public void beforeEach(ExtensionContext context) {
            limitTime(cluster);
            if (cluster.config().isAutoStart()) {
                cluster.start();
            }
        }

        public void afterEach(ExtensionContext context) {
            cluster.stop();
        }
    }
}
