package payments;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.BackOff;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.support.KafkaHeaders;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.scheduling.annotation.EnableScheduling;

/** Writes a receipt for each order. Every fifth attempt fails, and goes to the next retry topic. */
@SpringBootApplication
@EnableScheduling
public class Payments {
    private final KafkaTemplate<String, String> kafka;

    Payments(KafkaTemplate<String, String> kafka) {
        this.kafka = kafka;
    }

    @RetryableTopic(backOff = @BackOff(delay = 2000, multiplier = 2))
    @KafkaListener(topics = "orders", groupId = "payments")
    void charge(String order, @Header(KafkaHeaders.OFFSET) long offset) {
        if (offset % 5 == 0) {
            throw new IllegalStateException("the bank is busy");
        }
        kafka.send("receipts", order).join();
    }

    public static void main(String[] arguments) throws Exception {
        SpringApplication.run(Payments.class, arguments);
        System.in.read();
        System.exit(0);
    }
}
