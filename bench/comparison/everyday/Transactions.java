import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Writes records as Kafka Streams does: it commits them with a consumer's offsets, 100 ms after
 * the previous commit has returned. The records of an aborted transaction are written again. */
class Transactions extends Thread {
    private static final long INTERVAL_NS = 100_000_000;

    final BlockingQueue<ProducerRecord<byte[], byte[]>> waiting = new LinkedBlockingQueue<>();
    volatile int ended;
    volatile boolean isClosed;
    private final List<ProducerRecord<byte[], byte[]>> uncommitted = new ArrayList<>();
    private final KafkaProducer<byte[], byte[]> producer;
    private final Member member;
    private final int abortsEvery;
    private final Consumer<Exception> failed;

    Transactions(KafkaProducer<byte[], byte[]> producer, Member member, int abortsEvery, Consumer<Exception> failed) {
        this.producer = producer;
        this.member = member;
        this.abortsEvery = abortsEvery;
        this.failed = failed;
        setDaemon(true);
    }

    @Override
    public void run() {
        try {
            producer.initTransactions();
            while (!isClosed) {
                producer.beginTransaction();
                uncommitted.forEach(producer::send);
                do {
                    sendUntil(System.nanoTime() + INTERVAL_NS);
                } while (uncommitted.isEmpty() && !isClosed);
                end();
            }
        } catch (InterruptedException | RuntimeException error) {
            failed.accept(error);
        }
    }

    private void sendUntil(long deadline) throws InterruptedException {
        for (long left; (left = deadline - System.nanoTime()) > 0; ) {
            var record = waiting.poll(left, TimeUnit.NANOSECONDS);
            if (record != null) {
                uncommitted.add(record);
                producer.send(record);
            }
        }
    }

    private void end() {
        var offsets = member.takeOffsets();
        if (!offsets.isEmpty()) {
            producer.sendOffsetsToTransaction(offsets, member.group);
        }
        if (abortsEvery > 0 && (ended + 1) % abortsEvery == 0) {
            producer.flush();
            producer.abortTransaction();
        } else {
            producer.commitTransaction();
            uncommitted.clear();
        }
        ended++;
    }
}
