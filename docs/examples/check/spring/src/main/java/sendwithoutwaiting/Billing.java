package sendwithoutwaiting;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;

/** Writes an invoice for each order, and loses some in a crash. */
@SpringBootApplication
public class Billing {
    private final KafkaTemplate<String, String> kafka;

    Billing(KafkaTemplate<String, String> kafka) {
        this.kafka = kafka;
    }

    @KafkaListener(topics = "orders")
    void bill(ConsumerRecord<String, String> order) {
        // MISTAKE: The listener returns, and Spring commits, before the invoice is written.
        kafka.send("invoices", order.key(), order.value());
    }

    public static void main(String[] args) {
        SpringApplication.run(Billing.class, args);
    }
}
