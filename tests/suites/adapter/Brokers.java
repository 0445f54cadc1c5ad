package adapter;

import org.apache.kafka.common.test.api.ClusterConfig;

/** The running brokers of one test. The rest of the adapter is the same for both systems. */
interface Brokers {
    /** Starts the system that the property `adapter.system` names. Broker IDs start at 0. */
    static Brokers start(ClusterConfig config) {
        boolean isKafka = System.getProperty("adapter.system").equals("kafka");
        return isKafka ? new KafkaBrokers(config) : new QuorateBrokers(config);
    }

    int port(int id);

    void stop(int id);

    void restart(int id);

    /** Stops all brokers, and deletes their data. */
    void close();
}
