// A busy application by Kafka Streams, which always commits by itself. See ../../README.md.

import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.Record;

public class BusyStreams extends ContextualProcessor<String, String, Void, Void> {
    @Override
    public void process(Record<String, String> record) {
        var source = context().recordMetadata().orElseThrow();
        System.out.println("got " + source.partition() + " " + source.offset());
        LockSupport.parkNanos(Long.parseLong(record.value()) * 1_000_000);
    }

    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("application.id", arguments[1]);
        for (int index = 3; index < arguments.length; index++) {
            String[] setting = arguments[index].split("=");
            settings.put(setting[0], setting[1]);
        }

        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(arguments[1], Consumed.with(Serdes.String(), Serdes.String())).process(BusyStreams::new);
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        streams.start();
        System.in.read();
        Runtime.getRuntime().halt(0);
    }
}
