import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes an invoice for each order, exactly once. */
public class ExactlyOnce {
    public static void main(String[] args) {
        String bootstrap = System.getenv("KAFKA_BOOTSTRAP_SERVERS");
        Map<String, Object> producerConfig = Map.of(
                "bootstrap.servers", bootstrap,
                "transactional.id", "billing",
                "retries", 3);
        Map<String, Object> consumerConfig = Map.of(
                "bootstrap.servers", bootstrap,
                "group.id", "billing",
                "auto.offset.reset", "earliest",
                "enable.auto.commit", false,
                "isolation.level", "read_committed",
                "max.poll.records", 3);

        try (var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(consumerConfig, new StringDeserializer(), new StringDeserializer())) {
            producer.initTransactions();
            consumer.subscribe(List.of("orders"));
            while (true) {
                var orders = consumer.poll(Duration.ofSeconds(1));
                if (orders.isEmpty()) {
                    continue;
                }
                producer.beginTransaction();
                try {
                    for (var order : orders) {
                        producer.send(new ProducerRecord<>("invoices", order.key(), order.value()));
                    }
                    var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
                    for (var partition : consumer.assignment()) {
                        offsets.put(partition, new OffsetAndMetadata(consumer.position(partition)));
                    }
                    producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                    producer.commitTransaction();
                } catch (KafkaException error) {
                    // After a fatal error this throws, too, and the program ends.
                    producer.abortTransaction();
                    consumer.committed(consumer.assignment()).forEach((partition, committed) ->
                            consumer.seek(partition, committed == null ? 0 : committed.offset()));
                }
            }
        }
    }
}
