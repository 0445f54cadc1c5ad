package adapter;

import java.lang.reflect.Constructor;
import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import kafka.integration.KafkaServerTestHarness;
import kafka.server.KRaftQuorumImplementation;
import kafka.server.KafkaConfig;
import kafka.server.QuorumTestHarness;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.*;
import org.mockito.Mockito;
import scala.jdk.javaapi.CollectionConverters;

/**
 * Gives an `ExternalCluster` to Kafka's older tests, which inherit from `KafkaServerTestHarness`.
 *
 * JUnit gets a subclass of the test's class that overrides `newKRaftQuorum`, the brokers' factory.
 */
public final class HarnessTests implements InvocationInterceptor {
    private static final Set<String> CHOSEN_BY_ADAPTER = Set.of(
        "advertised.listeners", "broker.id", "controller.listener.names", "controller.quorum.voters",
        "inter.broker.listener.name", "listener.security.protocol.map", "listeners", "log.dir", "log.dirs",
        "metadata.log.dir", "node.id", "process.roles", "security.inter.broker.protocol");

    public <T> T interceptTestClassConstructor(
            Invocation<T> constructor, ReflectiveInvocationContext<Constructor<T>> invoked,
            ExtensionContext context) throws Throwable {
        Class<T> type = invoked.getExecutable().getDeclaringClass();
        if (!KafkaServerTestHarness.class.isAssignableFrom(type)) {
            return constructor.proceed();
        }
        constructor.skip();
        return Mockito.mock(type, StandIns.subclass().useConstructor().defaultAnswer(call ->
            call.getMethod().getName().equals("newKRaftQuorum")
                ? start((KafkaServerTestHarness) call.getMock(), call.getArgument(0))
                : call.callRealMethod()));
    }

    private static KRaftQuorumImplementation start(KafkaServerTestHarness test, TestInfo info) {
        var settings = new HashMap<Integer, Map<String, String>>();
        Map<String, String> ofController = ownSettings(test.kraftControllerConfigs(info).head());
        for (KafkaConfig broker : CollectionConverters.asJava(test.configs())) {
            settings.put(settings.size(), ownSettings(broker.originals()));
        }
        var cluster = new ExternalCluster(ClusterConfig.defaultBuilder()
            .setBrokers(settings.size())
            .setBrokerListenerName(test.listenerName())
            .setBrokerSecurityProtocol(test.securityProtocol())
            .setMetadataVersion(test.metadataVersion())
            .setServerProperties(ofController)
            .setPerServerProperties(settings)
            .build());
        ClusterTests.limitTime(cluster);
        try {
            cluster.start();
        } catch (RuntimeException | AssertionError error) {
            cluster.stop();
            throw error;
        }
        int firstId = test.configs().head().nodeId();
        return StandIns.of(KRaftQuorumImplementation.class, Map.of(
            "createBroker", call -> cluster.brokers().get(call.<KafkaConfig>getArgument(0).nodeId() - firstId),
            "controllerServer", call -> cluster.controllers().get(ExternalCluster.CONTROLLER_ID),
            "shutdown", call -> { cluster.stop(); return null; }));
    }

    private static Map<String, String> ownSettings(Map<?, ?> all) {
        var settings = new HashMap<String, String>();
        all.forEach((name, value) -> settings.put(name.toString(), value.toString()));
        settings.keySet().removeAll(CHOSEN_BY_ADAPTER);
        return settings;
    }

    /** The harness checks that no client threads exist, but other classes run at the same time. */
    public void interceptBeforeAllMethod(
            Invocation<Void> method, ReflectiveInvocationContext<Method> invoked, ExtensionContext context) throws Throwable {
        if (invoked.getExecutable().getDeclaringClass() == QuorumTestHarness.class) {
            method.skip();
        } else {
            method.proceed();
        }
    }

    public void interceptAfterAllMethod(
            Invocation<Void> method, ReflectiveInvocationContext<Method> invoked, ExtensionContext context) throws Throwable {
        interceptBeforeAllMethod(method, invoked, context);
    }
}
