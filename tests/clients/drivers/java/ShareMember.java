// A member of a share group by Apache Kafka's own Java client. See ../README.md.

import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

public class ShareMember {
    static long nowMicros() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    static AcknowledgeType decide(long offset, int deliveryCount) {
        if (offset % 100 == 7) {
            return AcknowledgeType.REJECT;
        }
        boolean fails = offset % 500 == 13 || (offset % 10 == 3 && deliveryCount == 1);
        return fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
    }

    static void pollAndAcknowledge(KafkaShareConsumer<byte[], byte[]> consumer) {
        var records = consumer.poll(Duration.ofMillis(100));
        for (var record : records) {
            int deliveryCount = record.deliveryCount().orElseThrow();
            Member.say("got", record.partition(), record.offset(), deliveryCount, nowMicros());
            consumer.acknowledge(record, decide(record.offset(), deliveryCount));
        }
        consumer.commitSync().forEach((partition, error) -> {
            if (error.isPresent()) {
                Member.say("error", error.get());
                return;
            }
            for (var record : records.records(partition.topicPartition())) {
                int deliveryCount = record.deliveryCount().orElseThrow();
                var type = decide(record.offset(), deliveryCount);
                Member.say(type, record.partition(), record.offset(), deliveryCount, nowMicros());
            }
        });
    }

    public static void main(String[] words) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", words[0]);
        settings.put("group.id", words[2]);
        settings.put("share.acknowledgement.mode", "explicit");
        AtomicBoolean closing = new AtomicBoolean();
        Member.listen(closing);
        try (var consumer =
                new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(words[1]));
            while (!closing.get()) {
                try {
                    pollAndAcknowledge(consumer);
                } catch (KafkaException error) {
                    Member.say("error", error);
                }
            }
        }
        Member.say("closed");
    }
}
