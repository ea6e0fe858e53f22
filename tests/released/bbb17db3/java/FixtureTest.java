import static org.junit.jupiter.api.Assertions.*;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import klar.junit.*;
import klar.junit.KlarRecord.Header;
import org.junit.jupiter.api.*;

@KlarTest
class FixtureTest {
    /** This fails if tests overlap, or if the reset is missing. */
    @BeforeEach
    void createTopic(Klar klar) {
        klar.createTopic("orders");
    }

    @Test
    void textIsUnchanged(Klar klar) {
        var values = Arrays.asList("--help \"\\ $(x)\n\t\1 ü😀", "{\"a\": 1.50}", "", null);
        values.forEach(value -> klar.produce("orders", value, value));
        assertEquals(values, klar.records("orders").stream().map(KlarRecord::key).toList());
        assertEquals(values, klar.records("orders").stream().map(KlarRecord::value).toList());
    }

    @Test
    void bytesAndHeadersAreUnchanged(Klar klar) {
        var large = new byte[500_000];
        Arrays.fill(large, (byte) 0xff);
        klar.produce("orders", null, large, List.of(new Header("raw", new byte[] {-1, 0})));
        klar.produce("orders", null, null, List.of(Header.of("a", "1"), Header.of("a", null)));
        klar.produce("orders", null, null, List.of(Header.of("a", "1")), "--partition=0");
        var records = klar.records("orders");
        assertArrayEquals(large, records.get(0).valueBytes());
        assertArrayEquals(new byte[] {-1, 0}, records.get(0).headers().get(0).valueBytes());
        assertEquals("[a=1, a=null]", records.get(1).headers().toString());
        assertEquals("[a=1]", records.get(2).headers().toString());
    }

    @Test
    void errorsHaveNames(Klar klar) {
        assertEquals("TOPIC_ALREADY_EXISTS", assertThrows(KlarException.class, () -> klar.createTopic("orders")).name());
        var brief = klar.withTimeout(Duration.ofMillis(100));
        assertEquals("TIMEOUT", assertThrows(KlarException.class, () -> brief.waitForRecords("orders", 1)).name());
    }

    @Nested
    class Faults {
        @Test
        void aRecordIsWrittenDespiteThem(Klar klar) {
            klar.kill(2);
            klar.restart(2);
            klar.waitForLeaders("orders");
            var rule = klar.inject("--error=NOT_LEADER_OR_FOLLOWER", "--api=Produce", "--times=1");
            klar.produce("orders", "bike");
            klar.waitForHit(rule);
            assertEquals(1, klar.records("orders").size());
        }
    }

    @Nested
    @KlarTest(brokers = 1, startFile = "start.toml")
    class Options {
        @RepeatedTest(2)
        void everyTestBeginsWithTheStartFile(Klar klar) {
            assertEquals(1, klar.bootstrap().split(",").length);
            assertEquals(List.of(), klar.records("seeded"));
            klar.produce("seeded", "bike");
        }
    }
}
