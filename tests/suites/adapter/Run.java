package adapter;

import static org.junit.platform.commons.support.AnnotationSupport.findAnnotatedMethods;
import static org.junit.platform.engine.discovery.DiscoverySelectors.*;

import java.io.FileOutputStream;
import java.io.PrintStream;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import org.apache.kafka.common.utils.Utils;
import org.junit.platform.commons.annotation.Testable;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ReflectionSupport;
import org.junit.platform.engine.DiscoverySelector;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runs Kafka's tests with the adapter: `Run RESULTS THREADS SELECTION...`.
 *
 * A selection is a comma-separated list of `package.Class`, `package.Class#method` or
 * `package.Class#method[2]`, and runs in one thread. Each test appends a line with its name and its
 * result to the file RESULTS. Failures are printed.
 */
public final class Run implements TestExecutionListener {
    private final PrintStream results;

    private Run(PrintStream results) {
        this.results = results;
    }

    public static void main(String[] arguments) throws Exception {
        var run = new Run(new PrintStream(new FileOutputStream(arguments[0], true), true));
        List<Callable<Object>> tasks = Arrays.stream(arguments).skip(2)
            .map(selection -> Executors.callable(() -> run.execute(selection))).toList();
        int status = 1;
        try {
            for (var task : Executors.newFixedThreadPool(Integer.parseInt(arguments[1])).invokeAll(tasks)) {
                task.get();
            }
            status = 0;
        } catch (Exception error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(status); // failed tests leave threads behind
    }

    private void execute(String selection) {
        var request = LauncherDiscoveryRequestBuilder.request()
            .selectors(Arrays.stream(selection.split(",")).map(Run::selector).toList())
            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
            .configurationParameter("junit.jupiter.extensions.autodetection.include", "adapter.*")
            // The older tests read their parameters from the display name.
            .configurationParameter("junit.jupiter.params.displayname.default", "{displayName}.{argumentsWithNames}");
        LauncherFactory.create().execute(request.build(), this);
    }

    private static DiscoverySelector selector(String name) {
        String[] parts = name.split("[#\\[\\]]");
        Class<?> type = ReflectionSupport.tryToLoadClass(parts[0]).getOrThrow(IllegalArgumentException::new);
        if (parts.length == 1) {
            return selectClass(type);
        }
        var method = selectMethod(type, findAnnotatedMethods(type, Testable.class, HierarchyTraversalMode.TOP_DOWN)
            .stream().filter(one -> one.getName().equals(parts[1])).findAny().orElseThrow());
        return parts.length == 2 ? method : selectIteration(method, Integer.parseInt(parts[2]) - 1);
    }

    public void executionStarted(TestIdentifier test) {
        Thread.currentThread().setName(name(test)); // names the folder of the brokers' logs
    }

    public void executionSkipped(TestIdentifier test, String reason) {
        results.println(name(test) + "\tskipped");
    }

    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        if (test.isTest() || result.getThrowable().isPresent()) {
            results.println(name(test) + switch (result.getStatus()) {
                case SUCCESSFUL -> "\tpassed";
                case ABORTED -> "\tskipped";
                case FAILED -> "\tfailed";
            });
        }
        result.getThrowable().ifPresent(error -> System.out.println("--- " + name(test) + "\n" + Utils.stackTrace(error)));
    }

    private static String name(TestIdentifier test) {
        if (!(test.getSource().orElse(null) instanceof MethodSource method)) {
            return test.getDisplayName();
        }
        String last = test.getUniqueIdObject().getLastSegment().getValue();
        String number = last.startsWith("#") ? "[" + last.substring(1) + "]" : "";
        return method.getClassName().replaceFirst(".*\\.", "") + "#" + method.getMethodName() + number;
    }
}
