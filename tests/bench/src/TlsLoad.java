// The load of the TLS benchmark: for each line "produce" or "consume" on stdin, moves the records and prints the seconds.
// Arguments: bootstrap address, security protocol, CA certificate, topic, number of records of 1 KiB.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.ByteBufferDeserializer;

public class TlsLoad {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[0], "security.protocol", arguments[1],
            "ssl.truststore.type", "PEM", "ssl.truststore.location", arguments[2],
            "batch.size", 512 * 1024, "send.buffer.bytes", -1, "receive.buffer.bytes", -1, "max.poll.records", 10_000);
        var partition = new TopicPartition(arguments[3], 0);
        int records = Integer.parseInt(arguments[4]);
        var commands = new BufferedReader(new InputStreamReader(System.in));
        var failure = new AtomicReference<Exception>();
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
             var consumer = new KafkaConsumer<>(settings, new ByteBufferDeserializer(), new ByteBufferDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            var record = new ProducerRecord<byte[], byte[]>(partition.topic(), 0, null, new byte[1024]);
            for (String command; (command = commands.readLine()) != null; ) {
                long begun = System.nanoTime();
                if (command.equals("produce")) {
                    for (int sent = 0; sent < records; sent++) {
                        producer.send(record, (metadata, error) -> failure.compareAndSet(null, error));
                    }
                    producer.flush();
                } else {
                    for (int read = 0; read < records; ) {
                        int polled = consumer.poll(Duration.ofSeconds(60)).count();
                        if (polled == 0) throw new IllegalStateException("no records for a minute");
                        read += polled;
                    }
                }
                if (failure.get() != null) throw failure.get();
                System.out.println((System.nanoTime() - begun) / 1e9);
            }
        }
    }
}
