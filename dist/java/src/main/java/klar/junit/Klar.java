package klar.junit;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import klar.junit.KlarRecord.Header;

/**
 * The cluster of a {@link KlarTest}: a parameter of tests, lifecycle methods and constructors. The methods run {@code klar ctl},
 * and throw a {@link KlarException} if it fails. Their {@code options} are those of the command, such as {@code "--partition=0"}.
 */
public final class Klar {
    /** A rule that makes requests fail. */
    public record Rule(long id) {}

    private final SharedCluster cluster;
    private final Duration timeout;

    Klar(SharedCluster cluster, Duration timeout) {
        this.cluster = cluster;
        this.timeout = timeout;
    }

    /** Returns the value for {@code bootstrap.servers}. */
    public String bootstrap() {
        return cluster.bootstrap;
    }

    /** Returns the value for {@code schema.registry.url}. */
    public String registryUrl() {
        return cluster.registryUrl;
    }

    public Path dataDir() {
        return Path.of(cluster.dataDir);
    }

    /** Returns the same cluster with another timeout for the {@code waitFor} methods. The default is 30 seconds. */
    public Klar withTimeout(Duration timeout) {
        return new Klar(cluster, timeout);
    }

    /** Creates a topic with one partition. */
    public void createTopic(String topic) {
        createTopic(topic, 1);
    }

    /** Creates a topic, as in {@code createTopic("orders", 3, "--replication-factor=3")}. */
    public void createTopic(String topic, int partitions, String... options) {
        run("", List.of("topics", "create", "--partitions=" + partitions), options, "--", topic);
    }

    /** Writes a record without a key. */
    public void produce(String topic, String value) {
        produce(topic, null, value);
    }

    /** Writes a record and waits for its acknowledgement. The key and the value can be null. */
    public void produce(String topic, String key, String value, String... options) {
        produce(topic, KlarRecord.utf8(key), KlarRecord.utf8(value), List.of(), options);
    }

    /** Writes a record of any bytes, with headers. */
    public void produce(String topic, byte[] key, byte[] value, List<Header> headers, String... options) {
        var line = KlarRecord.toJson(key, value, headers.toArray(Header[]::new));
        run(line, List.of("produce", "--file=-", "--format=jsonl"), options, "--", topic);
    }

    /** Returns the records that the topic has now. For decoded records, use {@code ctl("consume", topic, "--decode")}. */
    public List<KlarRecord> records(String topic, String... options) {
        return run("", List.of("consume"), options, "--", topic).stream().map(KlarRecord::fromJson).toList();
    }

    /** Makes requests fail, as in {@code inject("--error=NOT_LEADER_OR_FOLLOWER", "--api=Produce", "--times=1")}. */
    public Rule inject(String... options) {
        return new Rule((Long) run("", List.of("inject"), options).get(0).get("injection"));
    }

    public void kill(int broker) {
        ctl("kill", Integer.toString(broker));
        cluster.killedBrokers.add(broker);
    }

    public void restart(int broker) {
        ctl("restart", Integer.toString(broker));
        cluster.killedBrokers.remove(broker);
    }

    public void waitForLeaders() {
        waitFor("leaders");
    }

    public void waitForLeaders(String topic) {
        waitFor("leaders", "--", topic);
    }

    public void waitForAssignment(String group) {
        waitFor("assignment", "--", group);
    }

    public void waitForAssignment(String group, int members) {
        waitFor("assignment", "--members=" + members, "--", group);
    }

    public void waitForZeroLag(String group) {
        waitFor("lag", "--", group);
    }

    public void waitForRecords(String topic, long count) {
        waitFor("records", "--", topic, Long.toString(count));
    }

    public void waitForHit(Rule rule) {
        waitForHit(rule, 1);
    }

    public void waitForHit(Rule rule, long count) {
        waitFor("hit", "--count=" + count, Long.toString(rule.id()));
    }

    /** Runs {@code klar ctl --json}, and returns its objects. Values are Map, List, String, Long, BigDecimal, Boolean or null. */
    public List<Map<String, Object>> ctl(String... arguments) {
        return run("", List.of(), arguments);
    }

    private void waitFor(String... condition) {
        run("", List.of("wait", "--timeout=" + timeout.toMillis() + "ms"), condition);
    }

    private List<Map<String, Object>> run(String input, List<String> command, String[] options, String... operands) {
        var arguments = new ArrayList<>(List.of("--json"));
        arguments.addAll(command);
        arguments.addAll(List.of(options));
        arguments.addAll(List.of(operands));
        return JsonReader.readObjects(cluster.startCtl(arguments).finish(input, timeout.plus(SharedCluster.COMMAND_TIMEOUT)));
    }
}
