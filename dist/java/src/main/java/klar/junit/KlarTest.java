package klar.junit;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.parallel.ResourceLock;

/**
 * Gives the tests of a class a klar cluster, which is reset between tests. It needs Java 17 and JUnit 5.10 or later.
 *
 * <pre>
 * &#64;KlarTest
 * class OrdersTest {
 *     &#64;Test
 *     void anOrderIsWritten(Klar klar) {
 *         klar.createTopic("orders", 3);
 *         new Shop(klar.bootstrap()).order("bike");
 *         klar.waitForRecords("orders", 1);
 *         assertEquals("bike", klar.records("orders").get(0).value());
 *     }
 * }
 * </pre>
 *
 * <p><b>Installation.</b> With Maven, run
 * {@code mvn org.apache.maven.plugins:maven-install-plugin:3.1.4:install-file -Dfile=klar-junit-VERSION.jar} and add the test
 * dependency {@code klar:klar-junit:VERSION}. With Gradle, add {@code testImplementation(files("klar-junit-VERSION.jar"))}. The
 * jar does not contain the program: it runs {@code KLAR_BIN}, or else {@code klar} on the {@code PATH}.
 *
 * <p><b>Failures.</b> A failed test prints the cluster's problems and failed requests to standard error, and leaves a recording
 * in {@code target/klar-recordings} (with Gradle, {@code build/klar-recordings}). The JUnit configuration parameter
 * {@code klar.recordings} names another directory.
 *
 * <p><b>Parallel tests.</b> Classes with the same options share a cluster, which ends with the JVM. Within a JVM their tests run
 * one at a time, even with JUnit's parallel execution. Each fork ({@code forkCount}, {@code maxParallelForks}) has its own cluster.
 *
 * <p><b>Spring.</b> Beside {@code @SpringBootTest}, this annotation points Spring's bootstrap and schema registry properties at
 * klar, and sets {@code klar.bootstrap} and {@code klar.registry-url}. The context stays cached: its listeners and producers stop
 * for the reset, and its {@code NewTopic} beans are created again. Listeners get {@code auto.offset.reset=earliest}, so that they
 * miss no record while they join. An application with other clients, such as Kafka Streams or Spring Cloud Stream, needs
 * {@code @DirtiesContext(classMode = AFTER_EACH_TEST_METHOD)}.
 */
@Documented
@Inherited
@Target(ElementType.TYPE)
@Retention(RetentionPolicy.RUNTIME)
@ExtendWith(KlarExtension.class)
@ResourceLock("klar.junit.Klar")
public @interface KlarTest {
    /** The number of brokers. With 0, it is that of the start file, or else three. A reset keeps added brokers. */
    int brokers() default 0;

    /** The path of a start file that every test begins with. Without one, every test begins with an empty cluster. */
    String startFile() default "";
}
