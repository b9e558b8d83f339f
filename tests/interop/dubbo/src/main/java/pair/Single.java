package pair;

import java.net.ServerSocket;
import org.apache.dubbo.config.ApplicationConfig;
import org.apache.dubbo.config.ProtocolConfig;
import org.apache.dubbo.config.ReferenceConfig;
import org.apache.dubbo.config.RegistryConfig;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;

/**
 * One provider or one consumer with application-level discovery. In a process of its own, a consumer
 * knows only what the server has. Arguments: "provider" or "consumer", the metadata type, a node's
 * address, and optionally another register mode. Prints one line: a provider after it has started, and a
 * consumer after its first call.
 */
public class Single {
    public static void main(String[] args) {
        try {
            Pair.useLoopback();
            ApplicationConfig application = new ApplicationConfig(args[0]);
            application.setQosEnable(false);
            application.setRegisterMode(args.length > 3 ? args[3] : "instance");
            application.setMetadataType(args[1]);
            DubboBootstrap dubbo = DubboBootstrap.newInstance().application(application);
            dubbo.registry(new RegistryConfig("nacos://" + args[2]));
            if (args[0].equals("provider")) {
                provide(dubbo);
            } else {
                consume(dubbo);
            }
        } catch (Throwable error) {
            System.out.println("FAIL " + error);
            System.exit(1);
        }
    }

    static void provide(DubboBootstrap dubbo) throws Exception {
        ServiceConfig<Pair.Greeter> service = new ServiceConfig<>();
        service.setInterface(Pair.Greeter.class);
        service.setRef(() -> "one");
        int port;
        try (ServerSocket free = new ServerSocket(0)) {
            port = free.getLocalPort();
        }
        dubbo.protocol(new ProtocolConfig("dubbo", port)).service(service).start();
        System.out.println("ok   the provider has started");
        dubbo.await();
    }

    static void consume(DubboBootstrap dubbo) throws Exception {
        ReferenceConfig<Pair.Greeter> reference = new ReferenceConfig<>();
        reference.setInterface(Pair.Greeter.class);
        reference.setCheck(false);
        dubbo.reference(reference).start();
        Pair.awaitProviders(reference.get(), "one");
        System.out.println("ok   a new consumer calls the provider");
        System.exit(0);
    }
}
