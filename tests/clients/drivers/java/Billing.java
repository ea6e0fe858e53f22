// A producer or consumer by Apache Kafka's Java client that makes the mistakes of ../../mistakes.toml.

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.RoundRobinAssignor;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Billing {
    static final Map<String, Object> settings = new HashMap<>();
    static final Map<String, String> options = new HashMap<>();

    static int number(String option, int otherwise) {
        return options.containsKey(option) ? Integer.parseInt(options.get(option)) : otherwise;
    }

    static boolean has(String flag) {
        return options.containsKey(flag);
    }

    static void produce() throws Exception {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            if (settings.containsKey("transactional.id")) {
                producer.initTransactions();
                producer.beginTransaction();
            }

            String value = "{\"note\":\"" + "x".repeat(number("bytes", 1)) + "\"}";
            for (int count = 0; ; count++) {
                long time = System.currentTimeMillis() * (has("microseconds") ? 1000 : 1);
                String key = has("no-key") ? null : "order-" + count;
                producer.send(
                        new ProducerRecord<>(options.get("topic"), null, time, key, value),
                        (metadata, error) -> System.out.println(error == null ? "sent" : "error " + error));
                if (has("commit")) {
                    producer.commitTransaction();
                    producer.beginTransaction();
                }
                Thread.sleep(number("interval-ms", 1000));
            }
        }
    }

    /** Returns whether the record could be processed. */
    static boolean process(ConsumerRecord<String, String> record) throws Exception {
        System.out.println("got " + record.offset());
        Thread.sleep(number("work-ms", 0));
        return record.value().startsWith("{");
    }

    static void consume() throws Exception {
        if (has("other-assignor")) {
            settings.put("partition.assignment.strategy", RoundRobinAssignor.class.getName());
        }
        settings.putIfAbsent("enable.auto.commit", "false");

        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(options.get("topic")));
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                for (var record : records) {
                    var partition = new TopicPartition(record.topic(), record.partition());
                    if (process(record)) {
                        if (has("commit-own-offset")) {
                            consumer.commitSync(Map.of(partition, new OffsetAndMetadata(record.offset())));
                        }
                        if (has("pause")) {
                            consumer.pause(List.of(partition));
                        }
                        continue;
                    }
                    if (has("crash")) {
                        throw new KafkaException("not JSON");
                    }
                    do {
                        Thread.sleep(1000);
                    } while (has("retry-in-memory") && !process(record));
                    consumer.seek(partition, record.offset());
                    break;
                }
                if (!records.isEmpty() && !has("no-commit") && settings.get("enable.auto.commit").equals("false")) {
                    consumer.commitAsync();
                }
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        for (String argument : arguments) {
            String[] parts = argument.split("=", 2);
            if (parts[0].contains(".")) {
                settings.put(parts[0], parts[1]);
            } else {
                options.put(parts[0], parts[parts.length - 1]);
            }
        }
        new Thread(Steady::exitWhenInputEnds).start();
        System.out.println("started");

        while (true) {
            try {
                if (has("produce")) {
                    produce();
                } else {
                    consume();
                }
            } catch (KafkaException | IllegalStateException error) {
                System.out.println("error " + error);
                Thread.sleep(5000);
            }
        }
    }
}

/** The same code as another program. */
class Shipping extends Billing {}
