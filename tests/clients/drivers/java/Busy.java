// A busy consumer by Apache Kafka's Java client, with the default settings. See ../../README.md.

import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

public class Busy {
    public static void main(String[] arguments) throws InterruptedException {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("group.id", arguments[1]);
        for (int index = 2; index < arguments.length; index++) {
            String[] setting = arguments[index].split("=");
            settings.put(setting[0], setting[1]);
        }

        AtomicBoolean closing = new AtomicBoolean();
        Member.listen(closing);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(arguments[1]));
            while (!closing.get()) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    System.out.println("got " + record.partition() + " " + record.offset());
                    Thread.sleep(5);
                }
            }
        }
    }
}
