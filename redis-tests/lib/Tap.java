import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** {@code Tap PACKAGE CLASS ...}: runs JUnit tests, and prints their results in the Test Anything Protocol. */
final class Tap implements TestExecutionListener {
    private int count;

    public static void main(String[] words) {
        // The launcher of source files sets its own loader, in which Spring cannot proxy the interfaces of the tests.
        Thread.currentThread().setContextClassLoader(ClassLoader.getSystemClassLoader());
        LauncherDiscoveryRequestBuilder request = LauncherDiscoveryRequestBuilder.request();
        for (int at = 1; at < words.length; at++) {
            request.selectors(DiscoverySelectors.selectClass(words[0] + "." + words[at]));
        }
        Tap tap = new Tap();
        LauncherFactory.create().execute(request.build(), tap);
        System.out.println("1.." + tap.count);
        System.exit(0);
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        if (test.isTest() || result.getThrowable().isPresent()) {
            String name = test.getUniqueId().replaceAll(".*class:holdfast\\.\\w+\\.|]|#", "").replaceAll("/\\[.*?:", " ");
            if (test.getUniqueId().contains("[dynamic-test:")) {
                name = name.replaceAll("\\(.*", ": ") + test.getDisplayName();
            }
            String line = "ok " + ++count + " - " + name;
            switch (result.getStatus()) {
                case SUCCESSFUL -> System.out.println(line);
                case ABORTED -> System.out.println(line + " # SKIP " + result.getThrowable().get().getMessage());
                default -> {
                    System.out.println("not " + line);
                    result.getThrowable().get().printStackTrace(System.out);
                }
            }
        }
    }
}
