package klar.junit;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The cluster of all tests with the same options. It runs until the JVM ends, because cached Spring contexts use it until then. */
final class SharedCluster {
    static final Duration COMMAND_TIMEOUT = Duration.ofSeconds(60);
    private static final Duration DEFAULT_WAIT_TIMEOUT = Duration.ofSeconds(30);
    private static final int MAX_CLUSTERS = 32;
    private static final Map<KlarTest, SharedCluster> CLUSTERS = new HashMap<>();

    final Klar klar = new Klar(this, DEFAULT_WAIT_TIMEOUT);
    final String bootstrap;
    final String registryUrl;
    final String dataDir;
    final Set<Integer> killedBrokers = ConcurrentHashMap.newKeySet();

    private final KlarProcess server;
    private final String resetTarget;
    private final List<Runnable> clientStops = new ArrayList<>();
    private boolean dirty;

    private SharedCluster(KlarTest options) {
        var arguments = new ArrayList<>(List.of(
                "serve", "--ephemeral", "--port=0", "--durability=memory", "--registry=0", "--exit-on-stdin-close", "--record"));
        if (options.brokers() != 0) arguments.add("--brokers=" + options.brokers());
        if (options.startFile().isEmpty()) {
            resetTarget = "--empty";
        } else {
            resetTarget = Path.of(options.startFile()).toAbsolutePath().toString();
            arguments.add("--start=" + resetTarget);
        }
        server = new KlarProcess(arguments);
        var ready = server.readReadyLine(COMMAND_TIMEOUT);
        bootstrap = (String) ready.get("bootstrap");
        registryUrl = (String) ready.get("registry");
        dataDir = (String) ready.get("data_dir");
    }

    static synchronized SharedCluster of(KlarTest options) {
        CLUSTERS.values().removeIf(cluster -> !cluster.server.isAlive());
        if (CLUSTERS.size() >= MAX_CLUSTERS && !CLUSTERS.containsKey(options)) {
            throw new KlarException("START_FAILED", "One JVM can have at most " + MAX_CLUSTERS + " different @KlarTest options.");
        }
        return CLUSTERS.computeIfAbsent(options, SharedCluster::new);
    }

    KlarProcess startCtl(List<String> arguments) {
        var command = new ArrayList<>(List.of("ctl", "--data-dir=" + dataDir));
        command.addAll(arguments);
        return new KlarProcess(command);
    }

    synchronized void markDirty() {
        dirty = true;
    }

    synchronized void stopBeforeNextReset(Runnable stopClients) {
        clientStops.add(stopClients);
    }

    /** Both JUnit's and Spring's callbacks call this, so the order of the two extensions does not matter. */
    synchronized void resetIfDirty() {
        if (!dirty) return;
        if (!clientStops.isEmpty()) {
            // Consumers need a working cluster to leave their groups.
            klar.ctl("heal");
            killedBrokers.forEach(klar::restart);
            while (!clientStops.isEmpty()) clientStops.remove(0).run();
        }
        klar.ctl("reset", resetTarget, "--yes");
        killedBrokers.clear();
        dirty = false;
    }
}
