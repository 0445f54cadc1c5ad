package adapter;

import java.io.BufferedInputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.UnaryOperator;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.ResponseHeader;

/**
 * Forwards the connections of one Quorate broker, and renames the broker `FIRST_ID` to 0.
 *
 * Kafka's tests expect a broker 0, but Quorate's IDs start at 1. A message that does not name this
 * broker, or that is malformed, passes unchanged.
 */
final class Relay implements AutoCloseable {
    static final int FIRST_ID = 77;
    private static final Set<String> ID_FIELDS = Set.of(
        "addingReplicas", "brokerId", "brokerIds", "controllerId", "isrNodes", "leaderId", "nodeId", "offlineReplicas",
        "preferredReadReplica", "removingReplicas", "replicaId", "replicaNodes", "replicas", "resourceName");
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();

    private final ServerSocket listener = new ServerSocket(0, 0, InetAddress.getLoopbackAddress());

    Relay() throws IOException {}

    int port() {
        return listener.getLocalPort();
    }

    public void close() throws IOException {
        listener.close();
    }

    void forwardTo(int brokerPort) {
        THREADS.submit((Callable<?>) () -> {
            while (true) {
                Socket client = listener.accept();
                THREADS.submit(() -> serve(client, brokerPort));
            }
        });
    }

    private Void serve(Socket client, int brokerPort) throws IOException {
        Map<Integer, RequestHeader> pending = new ConcurrentHashMap<>();
        try (client; var broker = new Socket(listener.getInetAddress(), brokerPort)) {
            THREADS.submit(() -> copy(client, broker, frame -> {
                var header = RequestHeader.parse(frame);
                pending.put(header.correlationId(), header);
                return translate(frame, header.apiKey().messageType.newRequest(), header.apiVersion(), 0, FIRST_ID);
            }));
            return copy(broker, client, frame -> {
                var header = pending.remove(frame.getInt(0));
                ResponseHeader.parse(frame, header.toResponseHeader().headerVersion());
                return translate(frame, header.apiKey().messageType.newResponse(), header.apiVersion(), FIRST_ID, 0);
            });
        }
    }

    /** Copies frames until one side closes its connection. */
    private static Void copy(Socket from, Socket to, UnaryOperator<ByteBuffer> translate) throws IOException {
        try (to) {
            to.setTcpNoDelay(true);
            var input = new DataInputStream(new BufferedInputStream(from.getInputStream()));
            while (true) {
                byte[] frame = new byte[input.readInt()];
                input.readFully(frame);
                try {
                    frame = translate.apply(ByteBuffer.wrap(frame)).array();
                } catch (RuntimeException malformed) {
                    // The receiver has to deal with it.
                }
                to.getOutputStream().write(ByteBuffer.allocate(4 + frame.length).putInt(frame.length).put(frame).array());
            }
        }
    }

    /** The frame's position is at the end of its header. */
    private static ByteBuffer translate(ByteBuffer frame, ApiMessage body, short version, Integer from, Integer to) {
        int headerSize = frame.position();
        body.read(new ByteBufferAccessor(frame), version);
        if (!rename(body, from, to)) {
            return frame;
        }
        ByteBuffer encoded = MessageUtil.toByteBufferAccessor(body, version).buffer();
        return ByteBuffer.allocate(headerSize + encoded.remaining()).put(frame.array(), 0, headerSize).put(encoded);
    }

    /** Returns whether this part of a message has changed. */
    @SuppressWarnings("unchecked")
    private static boolean rename(Object part, Integer from, Integer to) {
        boolean changed = false;
        if (part instanceof Collection<?> elements) {
            for (Object element : elements) {
                changed |= rename(element, from, to);
            }
        } else if (part instanceof Message) {
            for (Field field : part.getClass().getDeclaredFields()) {
                if (Modifier.isStatic(field.getModifiers())) {
                    continue;
                }
                try {
                    field.setAccessible(true);
                    Object value = field.get(part);
                    if (!ID_FIELDS.contains(field.getName())) {
                        changed |= rename(value, from, to);
                    } else if (value instanceof List<?> ids) {
                        changed |= Collections.replaceAll((List<Integer>) ids, from, to);
                    } else if (from.toString().equals(String.valueOf(value))) {
                        field.set(part, value instanceof String ? to.toString() : to);
                        changed = true;
                    }
                } catch (IllegalAccessException error) {
                    throw new AssertionError(error);
                }
            }
        }
        return changed;
    }
}
