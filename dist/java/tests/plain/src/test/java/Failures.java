import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Files;
import java.nio.file.Path;
import klar.junit.*;
import org.junit.jupiter.api.Test;

/** These fail on purpose. `check` runs each by name and looks at what it leaves. */
@KlarTest
class Failures {
    @Test
    void assertion(Klar klar) {
        klar.createTopic("orders", 1, "--replication-factor=3");
        klar.inject("--error=NOT_LEADER_OR_FOLLOWER", "--api=Produce", "--times=1");
        klar.produce("orders", "bike");
        var records = klar.records("orders");
        klar.kill(3);
        assertEquals("car", records.get(0).value());
    }

    @Test
    void sigkill(Klar klar) throws Exception {
        var jvm = ProcessHandle.current();
        var server = jvm.children().filter(child -> child.info().commandLine().orElse("").contains(" serve ")).findAny();
        Files.writeString(Path.of("cluster"), server.orElseThrow().pid() + " " + klar.dataDir() + "\n");
        new ProcessBuilder("sh", "-c", "kill -KILL " + jvm.pid()).start().waitFor();
    }
}
