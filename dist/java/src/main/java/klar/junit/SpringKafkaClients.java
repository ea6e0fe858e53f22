package klar.junit;

import java.util.Collection;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.kafka.config.KafkaListenerEndpointRegistry;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.core.ProducerFactory;
import org.springframework.kafka.listener.MessageListenerContainer;

/**
 * Takes the Kafka clients of a cached context through a reset. Left running, they would keep the offsets, sequence numbers and
 * schema ids of deleted topics, and consume the records of other contexts' tests.
 */
final class SpringKafkaClients implements SmartLifecycle {
    private final SharedCluster cluster;
    private final ConfigurableApplicationContext context;
    /** The listeners that ran when the first test began. Every later test begins with the same ones. */
    private List<MessageListenerContainer> initialListeners;
    private volatile boolean running;
    private boolean topicsDeleted;

    SpringKafkaClients(SharedCluster cluster, ConfigurableApplicationContext context) {
        this.cluster = cluster;
        this.context = context;
    }

    /** Spring starts this bean before any listener, also when it restarts a context that it has paused. */
    @Override
    public int getPhase() {
        return Integer.MIN_VALUE;
    }

    @Override
    public void start() {
        cluster.resetIfDirty();
        for (var listener : listeners()) {
            listener.getContainerProperties().getKafkaConsumerProperties().setProperty("auto.offset.reset", "earliest");
        }
        if (topicsDeleted) {
            beans(KafkaAdmin.class).stream().filter(SpringKafkaClients::createsTopics).forEach(KafkaAdmin::initialize);
        }
        cluster.stopBeforeNextReset(this::suspend);
        topicsDeleted = false;
        running = true;
    }

    @Override
    public void stop() {
        running = false;
    }

    @Override
    public boolean isRunning() {
        return running;
    }

    void resume() {
        if (!running) start();
        if (initialListeners == null) {
            initialListeners = listeners().stream().filter(listener -> listener.isRunning() || listener.isAutoStartup()).toList();
        }
        initialListeners.forEach(MessageListenerContainer::start);
    }

    private void suspend() {
        running = false;
        topicsDeleted = true;
        if (!context.isActive()) return;
        // Each consumer waits for its pending fetch, so they stop together. Spring's shutdown timeout bounds the wait.
        var stops = listeners().stream()
                .map(listener -> CompletableFuture.runAsync(listener::stop, stop -> new Thread(stop, "klar-stop-listener").start()));
        stops.toList().forEach(CompletableFuture::join);
        beans(ProducerFactory.class).forEach(ProducerFactory::reset);
        // A template can have a factory that is not a bean.
        for (KafkaTemplate<?, ?> template : beans(KafkaTemplate.class)) {
            if (new DirectFieldAccessor(template).getPropertyValue("producerFactory") instanceof ProducerFactory<?, ?> factory) {
                factory.reset();
            }
        }
    }

    /** KafkaAdmin has no getter for `spring.kafka.admin.auto-create`. */
    private static boolean createsTopics(KafkaAdmin admin) {
        return Boolean.TRUE.equals(new DirectFieldAccessor(admin).getPropertyValue("autoCreate"));
    }

    private Set<MessageListenerContainer> listeners() {
        var listeners = new LinkedHashSet<>(beans(MessageListenerContainer.class));
        beans(KafkaListenerEndpointRegistry.class).forEach(registry -> listeners.addAll(registry.getListenerContainers()));
        return listeners;
    }

    private <T> Collection<T> beans(Class<T> type) {
        return context.getBeansOfType(type, false, false).values();
    }
}
