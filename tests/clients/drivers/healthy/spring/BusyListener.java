package busy;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;

/** A busy consumer with Spring's default settings. See ../../../README.md. */
@SpringBootApplication
public class BusyListener {
    @KafkaListener(topics = "${name}", groupId = "${name}")
    void handle(ConsumerRecord<String, String> record) throws InterruptedException {
        System.out.println("got " + record.partition() + " " + record.offset());
        Thread.sleep(5);
    }

    public static void main(String[] arguments) throws Exception {
        SpringApplication.run(
                BusyListener.class, "--spring.kafka.bootstrap-servers=" + arguments[0], "--name=" + arguments[1]);
        System.in.read();
        System.exit(0);
    }
}
