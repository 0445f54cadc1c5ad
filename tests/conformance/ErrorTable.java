// The name, number and retriability of each of Kafka's error codes, for test_tables.py.

import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.protocol.Errors;

public class ErrorTable {
    public static void main(String[] none) {
        for (Errors one : Errors.values()) {
            boolean retriable = one.exception() instanceof RetriableException;
            System.out.println(one.name() + " " + one.code() + " " + retriable);
        }
    }
}
