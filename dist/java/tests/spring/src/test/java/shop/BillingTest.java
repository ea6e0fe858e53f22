package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import klar.junit.*;
import org.junit.jupiter.api.*;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.test.annotation.DirtiesContext;

@KlarTest
@SpringBootTest
@Order(1)
class BillingTest {
    @RepeatedTest(2)
    void anOrderIsBilledOnce(Klar klar) {
        // Only the NewTopic bean creates this partition.
        klar.produce("orders", null, "bike", "--partition=2");
        klar.waitForRecords("invoices", 1);
        klar.waitForAssignment("billing", 1);
        klar.waitForZeroLag("billing");
        assertEquals(List.of("invoice for bike"), klar.records("invoices").stream().map(KlarRecord::value).toList());
    }
}

/** A second context has a listener in the same group, and addresses that klar's must replace. */
@SpringBootTest({"spring.kafka.consumer.bootstrap-servers=invalid", "spring.kafka.producer.properties.bootstrap.servers=invalid"})
@DirtiesContext(classMode = DirtiesContext.ClassMode.AFTER_EACH_TEST_METHOD)
@Order(2)
class OtherContextTest extends BillingTest {}

/** The first context comes back from the cache, and a test leaves the cluster broken. */
@Order(3)
class CachedContextTest extends BillingTest {
    @AfterEach
    void leaveFaults(Klar klar, RepetitionInfo repetition) {
        if (repetition.getCurrentRepetition() == 1) {
            klar.inject("--disconnect");
            klar.kill(1);
        }
    }
}
