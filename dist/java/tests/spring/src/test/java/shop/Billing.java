package shop;

import org.apache.kafka.clients.admin.NewTopic;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.messaging.handler.annotation.SendTo;

/** An application with Spring's default settings. */
@SpringBootApplication
class Billing {
    @Bean
    NewTopic orders() {
        return new NewTopic("orders", 3, (short) 1);
    }

    @Bean
    NewTopic invoices() {
        return new NewTopic("invoices", 1, (short) 1);
    }

    @KafkaListener(topics = "orders", groupId = "billing")
    @SendTo("invoices")
    String bill(String order) {
        return "invoice for " + order;
    }
}
