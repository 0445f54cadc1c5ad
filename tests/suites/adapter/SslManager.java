package org.apache.kafka.common.test;

import java.util.Map;

/**
 * Hides Kafka's class of this name, which spends seconds on new RSA keys for every cluster. No
 * request test of a `ClusterInstance` uses TLS.
 */
public class SslManager {
    public Map<String, Object> createSslConfig() {
        return Map.of();
    }

    public void close() {}
}
