package klar.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** One run of the program. Threads serve its pipes, so that every wait has a timeout and can be interrupted. */
final class KlarProcess {
    private static final int MAX_STDERR_CHARS = 8192;
    private static final int MAX_STDOUT_BYTES = 256 << 20;

    private final List<String> command = new ArrayList<>();
    private final Process process;
    private final Future<String> stderr;

    KlarProcess(List<String> arguments) {
        var program = System.getenv().getOrDefault("KLAR_BIN", "");
        command.add(program.isEmpty() ? "klar" : program);
        command.addAll(arguments);
        var builder = new ProcessBuilder(command);
        // klar would read these as broker settings, as Kafka's images do.
        builder.environment().keySet().removeIf(name -> name.startsWith("KAFKA_") || name.equals("CLUSTER_ID"));
        try {
            process = builder.start();
        } catch (IOException e) {
            throw new KlarException("START_FAILED", e.getMessage() + ". Put klar on the PATH, or set KLAR_BIN to its path.");
        }
        stderr = spawn(this::readStderrTail);
    }

    boolean isAlive() {
        return process.isAlive();
    }

    /** Leaves standard input open: the system closes it when the JVM ends, however it ends, and that stops the cluster. */
    Map<String, Object> readReadyLine(Duration timeout) {
        return await(timeout, () -> {
            var line = process.inputReader(UTF_8).readLine();
            if (line == null) throw new KlarException("START_FAILED", describeExit());
            return JsonReader.readObjects(line).get(0);
        });
    }

    /** Sends the input, and returns the output once the program has succeeded. */
    String finish(String input, Duration timeout) {
        // If klar ends without reading its input, its exit status reports the failure.
        spawn(() -> {
            try (var stdin = process.getOutputStream()) {
                stdin.write(input.getBytes(UTF_8));
            }
            return null;
        });
        return await(timeout, () -> {
            var output = readBounded(process.getInputStream());
            if (process.waitFor() == 0) return output;
            var line = output.lines().filter(text -> text.startsWith("{\"error\":")).reduce((first, last) -> last);
            if (line.isPresent() && JsonReader.readObjects(line.get()).get(0).get("error") instanceof Map<?, ?> error) {
                // The name of a Kafka error may be followed by its code.
                throw new KlarException(((String) error.get("name")).split(" ")[0], (String) error.get("message"));
            }
            throw new KlarException("FAILED", describeExit());
        });
    }

    private static String readBounded(InputStream stdout) throws IOException {
        var bytes = stdout.readNBytes(MAX_STDOUT_BYTES);
        if (stdout.read() >= 0) throw new IOException("it printed more than " + MAX_STDOUT_BYTES + " bytes");
        return new String(bytes, UTF_8);
    }

    private String readStderrTail() {
        var tail = new StringBuilder();
        process.errorReader(UTF_8).lines().forEach(line -> {
            tail.append(line).append('\n');
            tail.delete(0, Math.max(0, tail.length() - MAX_STDERR_CHARS));
        });
        return tail.toString().strip();
    }

    private String describeExit() throws InterruptedException, ExecutionException {
        return this + " ended with status " + process.waitFor() + ": " + stderr.get();
    }

    private <T> T await(Duration timeout, Callable<T> work) {
        KlarException failure;
        try {
            return spawn(work).get(timeout.toMillis(), TimeUnit.MILLISECONDS);
        } catch (ExecutionException e) {
            failure = e.getCause() instanceof KlarException cause ? cause : new KlarException("FAILED", this + ": " + e.getCause());
            // The stack trace should show the test's line, not the reading thread.
            failure.fillInStackTrace();
        } catch (TimeoutException e) {
            failure = new KlarException("TIMEOUT", this + " took more than " + timeout.toSeconds() + " s.");
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            failure = new KlarException("INTERRUPTED", this + " was interrupted.");
        }
        process.destroyForcibly();
        throw failure;
    }

    private static <T> Future<T> spawn(Callable<T> work) {
        var task = new FutureTask<>(work);
        var thread = new Thread(task, "klar-pipe");
        thread.setDaemon(true);
        thread.start();
        return task;
    }

    @Override
    public String toString() {
        return "`" + String.join(" ", command) + "`";
    }
}
