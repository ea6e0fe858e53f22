// A steady producer by Apache Kafka's Java client with its default settings. See ../README.md.

import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

public class Steady {
    static final long INTERVAL_MS = 50;
    static volatile boolean paused;

    static long nowMicros() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    /** Until then, the lines `pause` and `resume` stop and restart the steady producer. */
    static void exitWhenInputEnds() {
        var input = new Scanner(System.in);
        while (input.hasNextLine()) {
            paused = input.nextLine().equals("pause");
        }
        System.exit(0);
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0]);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        new Thread(Steady::exitWhenInputEnds).start();
        while (true) {
            for (int partition = 0; !paused && partition < Integer.parseInt(arguments[2]); partition++) {
                String sent = partition + " " + nowMicros();
                producer.send(
                        new ProducerRecord<>(arguments[1], partition, null, "steady"),
                        (metadata, error) ->
                                System.out.println(error == null ? sent + " " + nowMicros() : "error " + error));
            }
            Thread.sleep(INTERVAL_MS);
        }
    }
}
