import com.github.dockerjava.api.command.InspectContainerResponse;
import java.util.List;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.images.builder.Transferable;

/** One broker with its schema registry. Other containers reach it on port 19092. */
public class QuorateContainer extends GenericContainer<QuorateContainer> {
    private static final int KAFKA_PORT = 9092;
    private static final int REGISTRY_PORT = 8081;
    // The broker must advertise its mapped port, which is known only after the container has started.
    private static final String START = """
        until grep -qs . /tmp/address; do sleep 0.1; done
        exec quorate-broker dev --container --advertise "$(cat /tmp/address)"
        """;

    public QuorateContainer(String image) {
        super(image);
        withExposedPorts(KAFKA_PORT, REGISTRY_PORT);
        // Free ports, for this machine only.
        setPortBindings(List.of("127.0.0.1::" + KAFKA_PORT, "127.0.0.1::" + REGISTRY_PORT));
        withCreateContainerCmdModifier(command -> command.withEntrypoint("sh"));
        withCommand("-c", START);
        waitingFor(Wait.forLogMessage("ready bootstrap=.*", 1));
    }

    @Override
    protected void containerIsStarting(InspectContainerResponse container) {
        copyFileToContainer(Transferable.of(getBootstrapServers()), "/tmp/address");
    }

    public String getBootstrapServers() {
        return "127.0.0.1:" + getMappedPort(KAFKA_PORT);
    }

    public String getSchemaRegistryUrl() {
        return "http://127.0.0.1:" + getMappedPort(REGISTRY_PORT);
    }
}
