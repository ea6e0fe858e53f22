package klar.junit;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.Ordered;
import org.springframework.core.env.MapPropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.test.context.TestExecutionListener;
import org.springframework.util.ClassUtils;

/** Connects the context of a {@link KlarTest} to its cluster. Only Spring loads this class, through META-INF/spring.factories. */
final class SpringSupport implements ContextCustomizerFactory, TestExecutionListener, Ordered {
    private static final boolean HAS_SPRING_KAFKA = ClassUtils.isPresent("org.springframework.kafka.core.KafkaAdmin", null);
    /** This is after @DirtiesContext has closed a context (1500), and before any listener gets the next one. */
    private static final int ORDER = 1501;

    @Override
    public int getOrder() {
        return ORDER;
    }

    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> attributes) {
        return cluster(testClass).map(ClusterCustomizer::new).orElse(null);
    }

    @Override
    public void prepareTestInstance(TestContext test) {
        cluster(test.getTestClass()).ifPresent(SharedCluster::resetIfDirty);
    }

    @Override
    public void beforeTestMethod(TestContext test) {
        cluster(test.getTestClass()).ifPresent(cluster -> {
            cluster.resetIfDirty();
            if (HAS_SPRING_KAFKA) test.getApplicationContext().getBean(SpringKafkaClients.class).resume();
        });
    }

    private static Optional<SharedCluster> cluster(Class<?> testClass) {
        return Optional.ofNullable(TestContextAnnotationUtils.findMergedAnnotation(testClass, KlarTest.class)).map(SharedCluster::of);
    }

    /** A customizer is part of the cache key, so tests share a context only if they share the cluster. */
    private record ClusterCustomizer(SharedCluster cluster) implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
            cluster.resetIfDirty();
            var properties = properties(cluster.bootstrap, cluster.registryUrl);
            context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("klar", properties));
            if (HAS_SPRING_KAFKA) {
                context.getBeanFactory().registerSingleton("klarKafkaClients", new SpringKafkaClients(cluster, context));
            }
        }
    }

    /** A client's own setting beats the common one, so all of them are set, as `klar check` does. */
    private static Map<String, Object> properties(String bootstrap, String registryUrl) {
        var properties = new HashMap<String, Object>();
        properties.put("klar.bootstrap", bootstrap);
        properties.put("klar.registry-url", registryUrl);
        properties.put("KAFKA_BOOTSTRAP_SERVERS", bootstrap);
        properties.put("SCHEMA_REGISTRY_URL", registryUrl);
        properties.put("spring.kafka.admin.properties.bootstrap.servers", bootstrap);
        for (var client : List.of("spring.kafka", "spring.kafka.consumer", "spring.kafka.producer", "spring.kafka.streams")) {
            properties.put(client + ".bootstrap-servers", bootstrap);
            properties.put(client + ".properties.bootstrap.servers", bootstrap);
            properties.put(client + ".properties.schema.registry.url", registryUrl);
        }
        for (var binder : List.of("spring.cloud.stream.kafka.binder", "spring.cloud.stream.kafka.streams.binder")) {
            // A binder refuses to start if its `configuration` has `bootstrap.servers`.
            properties.put(binder + ".brokers", bootstrap);
            properties.put(binder + ".configuration.schema.registry.url", registryUrl);
            for (var client : List.of(".consumer-properties", ".producer-properties")) {
                properties.put(binder + client + ".bootstrap.servers", bootstrap);
                properties.put(binder + client + ".schema.registry.url", registryUrl);
            }
        }
        return properties;
    }
}
