import java.util.BitSet;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;

/** Sends numbered records at a fixed rate until the program ends, whatever happens to the brokers. */
class Continuous {
    /** The window number that marks the records of this load. */
    static final int WINDOW = -1;

    private static final long BILLION = 1_000_000_000L;

    private final Everyday clients;
    private final int rate;
    private final long began = System.nanoTime();
    private final BitSet read = new BitSet();
    private final BitSet readOrFailed = new BitSet();
    private int acknowledged, failed;
    private long longestNs;
    private Exception problem;

    Continuous(Everyday clients, Map<String, String> order) {
        this.clients = clients;
        rate = Load.number(order, "per_s");
    }

    /** Gives each producer a thread, so that a producer that blocks does not delay the others. */
    String start() {
        clients.continuous = this;
        for (int i = 0; i < clients.producers.size(); i++) {
            int producer = i;
            Thread thread = new Thread(() -> send(producer));
            thread.setDaemon(true);
            thread.start();
        }
        return "{}";
    }

    private void send(int producer) {
        for (int next = producer; ; next += clients.producers.size()) {
            int index = next;
            for (long left; (left = due(index) - System.nanoTime()) > 0; ) {
                LockSupport.parkNanos(left);
            }
            try {
                var record = clients.numbered(WINDOW, index);
                clients.producers.get(producer).send(record, (place, error) -> sent(index, error));
            } catch (RuntimeException error) {
                sent(index, error);
            }
        }
    }

    private long due(int index) {
        return began + index * BILLION / rate;
    }

    private synchronized void sent(int index, Exception error) {
        if (error == null) {
            acknowledged++;
        } else {
            failed++;
            problem = error;
            readOrFailed.set(index);
        }
    }

    synchronized void received(int index) {
        if (!read.get(index)) {
            longestNs = Math.max(longestNs, System.nanoTime() - due(index));
            read.set(index);
            readOrFailed.set(index);
        }
    }

    synchronized void consumerFailed(Exception error) {
        problem = error;
    }

    /** Returns the fields of `timeline.Progress`. */
    synchronized String progress() {
        long now = System.nanoTime();
        long delayNs = Math.max(longestNs, now - due(readOrFailed.nextClearBit(0)));
        String text = problem == null ? "" : Load.printable(problem);
        longestNs = 0;
        problem = null;
        return String.format(
                Locale.ROOT,
                "{\"due\": %d, \"acknowledged\": %d, \"read\": %d, \"failed\": %d, \"delay_s\": %.3f,"
                        + " \"problem\": \"%s\"}",
                (now - began) * rate / BILLION, acknowledged, read.cardinality(), failed, delayNs / 1e9, text);
    }

    /** Counts the records that were read, from number `first` to the one before `end`. */
    synchronized String count(Map<String, String> order) {
        return "{\"read\": " + read.get(Load.number(order, "first"), Load.number(order, "end")).cardinality() + "}";
    }
}
