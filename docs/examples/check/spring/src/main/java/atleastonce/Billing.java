package atleastonce;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;

/** Writes an invoice for each order, at least once. */
@SpringBootApplication
public class Billing {
    private final KafkaTemplate<String, String> kafka;

    Billing(KafkaTemplate<String, String> kafka) {
        this.kafka = kafka;
    }

    @KafkaListener(topics = "orders")
    void bill(ConsumerRecord<String, String> order) {
        kafka.send("invoices", order.key(), order.value()).join();
    }

    public static void main(String[] args) {
        SpringApplication.run(Billing.class, args);
    }
}
