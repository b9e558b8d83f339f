package pair;

import java.lang.reflect.Field;
import java.net.ServerSocket;
import java.util.Arrays;
import java.util.Set;
import java.util.TreeSet;
import org.apache.dubbo.common.utils.NetUtils;
import org.apache.dubbo.config.ApplicationConfig;
import org.apache.dubbo.config.ProtocolConfig;
import org.apache.dubbo.config.ReferenceConfig;
import org.apache.dubbo.config.RegistryConfig;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;

/**
 * Dubbo providers and a consumer that use the cluster as registry, configuration center and
 * metadata center. Arguments: the node addresses. Prints one line per case. Prints KILL to
 * request that a node be killed, then waits for a line on standard input.
 */
public class Pair {
    /** The service that the providers implement. */
    public interface Greeter {
        String name();
    }

    static String registry;

    /** Dubbo rejects a configured loopback address, and would register another interface's. */
    static void useLoopback() throws ReflectiveOperationException {
        Field address = NetUtils.class.getDeclaredField("HOST_ADDRESS");
        address.setAccessible(true);
        address.set(null, "127.0.0.1");
    }

    static DubboBootstrap start(String application) {
        ApplicationConfig config = new ApplicationConfig(application);
        config.setQosEnable(false);
        return DubboBootstrap.newInstance().application(config).registry(new RegistryConfig(registry));
    }

    static DubboBootstrap provider(String name) throws Exception {
        ServiceConfig<Greeter> service = new ServiceConfig<>();
        service.setInterface(Greeter.class);
        service.setRef(() -> name);
        // By default, all providers in one process would choose the same port.
        int port;
        try (ServerSocket free = new ServerSocket(0)) {
            port = free.getLocalPort();
        }
        ProtocolConfig protocol = new ProtocolConfig("dubbo", port);
        protocol.setHost("127.0.0.1");
        return start("provider").protocol(protocol).service(service).start();
    }

    /** Waits until a series of calls is served by exactly these providers. */
    static void awaitProviders(Greeter greeter, String... names) throws Exception {
        Set<String> found = null;
        for (int left = 300; left > 0; left--) {
            found = new TreeSet<>();
            for (int calls = 0; calls < 20; calls++) {
                try {
                    found.add(greeter.name());
                } catch (RuntimeException error) {
                    found.add(error.toString());
                }
            }
            if (found.equals(Set.of(names))) {
                return;
            }
            Thread.sleep(100);
        }
        throw new AssertionError("served by " + found);
    }

    public static void main(String[] nodes) {
        try {
            useLoopback();
            run(nodes);
            System.exit(0);
        } catch (Throwable error) {
            System.out.println("FAIL " + error);
            System.exit(1);
        }
    }

    static void run(String[] nodes) throws Exception {
        registry = "nacos://" + nodes[0];
        if (nodes.length > 1) {
            registry += "?backup=" + String.join(",", Arrays.copyOfRange(nodes, 1, nodes.length));
        }
        DubboBootstrap one = provider("one");
        provider("two");
        ReferenceConfig<Greeter> reference = new ReferenceConfig<>();
        reference.setInterface(Greeter.class);
        reference.setScope("remote");
        reference.setCheck(false);
        start("consumer").reference(reference).start();
        Greeter greeter = reference.get();
        awaitProviders(greeter, "one", "two");
        System.out.println("ok   a consumer finds all providers");
        System.out.println("KILL");
        System.in.read();
        for (int calls = 0; calls < 1000; calls++) {
            greeter.name();
        }
        System.out.println("ok   no call fails with a node killed");
        provider("three");
        awaitProviders(greeter, "one", "two", "three");
        System.out.println("ok   a provider that starts with a node killed is found");
        one.stop();
        awaitProviders(greeter, "two", "three");
        System.out.println("ok   a stopped provider receives no calls");
    }
}
