package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.lang.management.ManagementFactory;
import java.util.Map;
import klar.junit.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.*;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;

/** The tests of `bench`. Each gets a broker and a topic, and asserts that Java's producer has written a record. */
class FirstAssertion implements ExecutionCondition {
    private static long classStartMs;

    /** Embedded Kafka starts in a condition, so the clock starts in an earlier one. */
    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        if (classStartMs == 0) classStartMs = uptimeMs();
        return ConditionEvaluationResult.enabled(null);
    }

    @ExtendWith(FirstAssertion.class)
    @KlarTest(brokers = 1)
    static class WithKlar {
        @Test
        void write(Klar klar) throws Exception {
            klar.createTopic("orders");
            writeAndReport(klar.bootstrap());
        }
    }

    @ExtendWith(FirstAssertion.class)
    @EmbeddedKafka(topics = "orders", partitions = 1)
    static class WithEmbeddedKafka {
        @Test
        void write(EmbeddedKafkaBroker kafka) throws Exception {
            writeAndReport(kafka.getBrokersAsString());
        }
    }

    private static void writeAndReport(String bootstrap) throws Exception {
        long readyMs = uptimeMs();
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            assertEquals(0, producer.send(new ProducerRecord<>("orders", "bike")).get().offset());
            long assertedMs = uptimeMs();
            System.out.println("elapsed_ms " + (readyMs - classStartMs) + " " + (assertedMs - classStartMs) + " " + assertedMs);
        }
    }

    private static long uptimeMs() {
        return ManagementFactory.getRuntimeMXBean().getUptime();
    }
}
