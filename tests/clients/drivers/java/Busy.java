// A busy consumer by Apache Kafka's Java client, as in its documentation. See ../../README.md.

import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Busy {
    public static void main(String[] arguments) throws InterruptedException {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("group.id", arguments[1]);
        boolean isManual = arguments[2].equals("manual");
        settings.put("enable.auto.commit", !isManual);
        for (int index = 3; index < arguments.length; index++) {
            String[] setting = arguments[index].split("=");
            settings.put(setting[0], setting[1]);
        }

        AtomicBoolean closing = new AtomicBoolean();
        Member.listen(closing);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[1]));
            while (!closing.get()) {
                var records = consumer.poll(Duration.ofMillis(100));
                for (var record : records) {
                    System.out.println("got " + record.partition() + " " + record.offset());
                    Thread.sleep(Long.parseLong(record.value()));
                }
                if (isManual && !records.isEmpty()) {
                    consumer.commitSync();
                }
            }
        }
    }
}
