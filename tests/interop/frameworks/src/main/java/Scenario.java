import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;

/**
 * The cases of one framework. Arguments: the node addresses. The credentials are in CLIENT_USER and
 * CLIENT_PASSWORD. Prints one line per case, and then DONE.
 */
abstract class Scenario {
    /** Longer than the 30 s after which a 1.x client repeats a long poll. */
    private static final long TIMEOUT_SECONDS = 60;

    /** The server addresses and credentials, as Nacos client properties. */
    final Properties connection = new Properties();

    abstract void cases() throws Exception;

    void run(String[] nodes) {
        try {
            connection.setProperty("serverAddr", String.join(",", nodes));
            connection.setProperty("username", System.getenv("CLIENT_USER"));
            connection.setProperty("password", System.getenv("CLIENT_PASSWORD"));
            cases();
            System.out.println("DONE");
            System.exit(0);
        } catch (Throwable error) {
            System.out.print("FAIL ");
            error.printStackTrace(System.out);
            System.exit(1);
        }
    }

    /** Passes the connection properties to a framework, as system properties with this prefix. */
    void exportConnection(String prefix) {
        connection.forEach((key, value) -> System.setProperty(prefix + key, (String) value));
    }

    /** Asks the test to kill a node, and waits for its confirmation. */
    static void killNode() throws Exception {
        System.out.println("KILL");
        System.in.read();
    }

    /** Repeats a call until it returns the expected value. Calls can fail during a failover. */
    static void await(String name, Object expected, Callable<?> call) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(TIMEOUT_SECONDS);
        Object found;
        do {
            try {
                found = call.call();
            } catch (Exception error) {
                found = error;
            }
            if (expected.equals(found)) {
                System.out.println("ok   " + name);
                return;
            }
            Thread.sleep(200);
        } while (System.nanoTime() < deadline);
        throw new AssertionError(name + ": expected " + expected + ", found " + found);
    }
}
