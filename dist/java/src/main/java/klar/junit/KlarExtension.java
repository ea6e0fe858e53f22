package klar.junit;

import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;
import org.opentest4j.TestAbortedException;

/** The JUnit callbacks behind {@link KlarTest}. */
final class KlarExtension implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback, ParameterResolver {
    @Override
    public void beforeAll(ExtensionContext context) {
        begin(context);
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        begin(context);
    }

    @Override
    public void afterEach(ExtensionContext context) {
        end(context);
    }

    @Override
    public void afterAll(ExtensionContext context) {
        end(context);
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Klar.class;
    }

    @Override
    public Klar resolveParameter(ParameterContext parameter, ExtensionContext context) {
        var cluster = SharedCluster.of(options(context));
        // What @BeforeAll creates must not exist for the first test only.
        if (context.getTestMethod().isEmpty()) cluster.markDirty();
        return cluster.klar;
    }

    private static void begin(ExtensionContext context) {
        var cluster = SharedCluster.of(options(context));
        store(context).put(SharedCluster.class, cluster);
        cluster.resetIfDirty();
    }

    private static void end(ExtensionContext context) {
        var cluster = store(context).remove(SharedCluster.class, SharedCluster.class);
        if (cluster == null) return;
        cluster.markDirty();
        if (context.getExecutionException().filter(failure -> !(failure instanceof TestAbortedException)).isPresent()) {
            System.err.print(FailureReport.create(cluster, context));
        }
    }

    private static ExtensionContext.Store store(ExtensionContext context) {
        return context.getStore(Namespace.create(KlarExtension.class));
    }

    /** A nested class has the options of the nearest enclosing class that has any. */
    private static KlarTest options(ExtensionContext context) {
        return AnnotationSupport.findAnnotation(context.getRequiredTestClass(), KlarTest.class)
                .orElseGet(() -> options(context.getParent().orElseThrow()));
    }
}
