package pair;

import java.util.Arrays;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.cloud.client.loadbalancer.LoadBalanced;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestTemplate;

/**
 * Spring Cloud providers and a consumer that discovers them through the cluster and calls them
 * round-robin. Arguments: the node addresses. Prints one line per case. Prints KILL to request
 * that a node be killed, then waits for a line on standard input.
 */
public class Pair {
    /** A provider that responds with its name. */
    @SpringBootConfiguration
    @EnableAutoConfiguration
    @RestController
    static class Provider {
        @Value("${name}")
        String name;

        @GetMapping("/name")
        String name() {
            return name;
        }
    }

    @SpringBootConfiguration
    @EnableAutoConfiguration
    static class Consumer {
        @Bean
        @LoadBalanced
        RestTemplate client() {
            return new RestTemplate();
        }
    }

    static String servers;
    static RestTemplate client;

    static ConfigurableApplicationContext start(Class<?> application, String... more) {
        String[] settings = {
            "--server.address=127.0.0.1",
            "--server.port=0",
            "--spring.main.banner-mode=off",
            "--logging.level.root=off",
            "--spring.cloud.nacos.config.enabled=false",
            "--spring.cloud.nacos.config.import-check.enabled=false",
            "--spring.cloud.nacos.discovery.ip=127.0.0.1",
            "--spring.cloud.nacos.discovery.server-addr=" + servers,
            // Disable the load balancer cache, so that only the cluster's delay is measured.
            "--spring.cloud.loadbalancer.cache.enabled=false",
        };
        return SpringApplication.run(application,
            Stream.concat(Arrays.stream(settings), Arrays.stream(more)).toArray(String[]::new));
    }

    static ConfigurableApplicationContext provider(String name) {
        return start(Provider.class, "--spring.application.name=provider", "--name=" + name);
    }

    static String call() {
        return client.getForObject("http://provider/name", String.class);
    }

    /** Waits until a series of calls is served by exactly these providers. */
    static void awaitProviders(String... names) throws Exception {
        Set<String> found = null;
        for (int left = 300; left > 0; left--) {
            found = new TreeSet<>();
            for (int calls = 0; calls < 10; calls++) {
                try {
                    found.add(call());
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
            run(nodes);
            System.exit(0);
        } catch (Throwable error) {
            System.out.println("FAIL " + error);
            System.exit(1);
        }
    }

    static void run(String[] nodes) throws Exception {
        servers = String.join(",", nodes);
        ConfigurableApplicationContext one = provider("one");
        provider("two");
        client = start(Consumer.class, "--spring.application.name=consumer").getBean(RestTemplate.class);
        awaitProviders("one", "two");
        System.out.println("ok   a consumer finds all providers");
        AtomicInteger responses = new AtomicInteger();
        Thread caller = new Thread(() -> {
            while (true) {
                call();
                responses.incrementAndGet();
            }
        });
        caller.setDaemon(true);
        caller.start();
        System.out.println("KILL");
        System.in.read();
        ConfigurableApplicationContext three = provider("three");
        awaitProviders("one", "two", "three");
        System.out.println("ok   a provider that starts with a node killed is found");
        if (!caller.isAlive()) {
            throw new AssertionError("a call failed after " + responses);
        }
        System.out.println("ok   no call fails with a node killed");
        new Thread(one::close).start();
        awaitProviders("two", "three");
        System.out.println("ok   a stopped provider receives no calls");
    }
}
