package klar.junit;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.ExtensionContext;

/** What a failed test prints. A part that cannot be collected never hides the test's own failure. */
final class FailureReport {
    private static final int MAX_REQUESTS = 20;
    private static final int MAX_NAME_CHARS = 100;

    private FailureReport() {}

    static String create(SharedCluster cluster, ExtensionContext context) {
        var test = context.getRequiredTestClass().getSimpleName() + context.getTestMethod().map(m -> "." + m.getName()).orElse("");
        var traffic = List.of("traffic", "--errors", "--limit=" + MAX_REQUESTS);
        return "klar: " + test + " failed.\n"
                + section("Problems", () -> problems(cluster.klar))
                + section("Failed requests", () -> cluster.startCtl(traffic).finish("", SharedCluster.COMMAND_TIMEOUT))
                + section("Recording", () -> "klar --replay " + shellQuote(saveRecording(cluster.klar, test, context)));
    }

    private static String section(String heading, Callable<String> content) {
        String text;
        try {
            text = content.call();
        } catch (Exception e) {
            text = "not available: " + e;
        }
        return heading + ":\n" + (text.isBlank() ? "none" : text.replaceAll("[\\p{Cc}&&[^\n\t]]", "?")).indent(2);
    }

    private static String problems(Klar klar) {
        var status = klar.ctl("status").get(0);
        // A broker that the test has just killed does not count as a problem, but it may explain the failure.
        var brokers = objects(status.get("brokers"))
                .filter(broker -> !broker.get("state").equals("running"))
                .map(broker -> "Broker " + broker.get("id") + ": " + broker.get("state"));
        var problems = objects(status.get("problems")).map(problem -> problem.get("title") + "\n  " + problem.get("text"));
        return Stream.concat(brokers, problems).collect(Collectors.joining("\n"));
    }

    private static Stream<Map<?, ?>> objects(Object array) {
        return ((List<?>) array).stream().map(element -> (Map<?, ?>) element);
    }

    private static String saveRecording(Klar klar, String test, ExtensionContext context) throws IOException {
        var build = System.getProperty("org.gradle.test.worker") == null ? "target" : "build";
        var directory = Path.of(context.getConfigurationParameter("klar.recordings").orElse(build + "/klar-recordings"));
        var name = test.substring(0, Math.min(test.length(), MAX_NAME_CHARS)).replaceAll("[^\\w.]", "_");
        var file = Files.createDirectories(directory).resolve(name + "-" + UUID.randomUUID().toString().substring(0, 8) + ".klar");
        var path = file.toAbsolutePath().toString();
        klar.ctl("recording", "save", path);
        return path;
    }

    private static String shellQuote(String path) {
        if (path.matches("[\\w./-]+")) return path;
        return File.separatorChar == '\\' ? '"' + path + '"' : "'" + path.replace("'", "'\\''") + "'";
    }
}
