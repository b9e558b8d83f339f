import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.naming.NamingService;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import reactor.core.publisher.Mono;
import reactor.netty.http.client.HttpClient;
import reactor.netty.http.server.HttpServer;

/** Calls services through Spring Cloud Gateway, whose discovery locator creates all the routes. */
public class Gateway extends Scenario {
    private static final String HOST = "127.0.0.1";

    @SpringBootConfiguration
    @EnableAutoConfiguration
    static class Application {}

    public static void main(String[] nodes) {
        new Gateway().run(nodes);
    }

    /** Starts a server that responds with its name, and returns its port. */
    private static int startProvider(String name) {
        return HttpServer.create().host(HOST).port(0)
            .handle((request, response) -> response.sendString(Mono.just(name)))
            .bindNow().port();
    }

    private HttpClient startGateway() {
        exportConnection("spring.cloud.nacos.discovery.");
        var context = SpringApplication.run(Application.class,
            "--server.address=" + HOST,
            "--server.port=0",
            "--spring.application.name=gateway",
            "--spring.main.banner-mode=off",
            "--logging.level.root=off",
            "--spring.cloud.gateway.server.webflux.discovery.locator.enabled=true",
            "--spring.cloud.nacos.discovery.ip=" + HOST,
            // The gateway reloads the service list on each heartbeat event.
            "--spring.cloud.nacos.discovery.heart-beat.enabled=true",
            "--spring.cloud.nacos.discovery.watch-delay=1000");
        int port = context.getEnvironment().getRequiredProperty("local.server.port", Integer.class);
        return HttpClient.create().host(HOST).port(port);
    }

    /** Returns the provider's response, or the status code of an error. */
    private static Object call(HttpClient gateway, String service) {
        return gateway.get().uri("/" + service + "/name").responseSingle((response, body) -> {
            int status = response.status().code();
            return status == 200 ? body.asString().cast(Object.class) : Mono.<Object>just(status);
        }).block();
    }

    @Override
    void cases() throws Exception {
        NamingService providers = NacosFactory.createNamingService(connection);
        int orders = startProvider("orders");
        int payments = startProvider("payments");
        providers.registerInstance("orders", HOST, orders);
        HttpClient gateway = startGateway();
        await("a registered service has a route", "orders", () -> call(gateway, "orders"));
        await("an unknown service has no route", 404, () -> call(gateway, "payments"));

        killNode();
        await("another service registers", true, () -> {
            providers.registerInstance("payments", HOST, payments);
            return true;
        });
        await("the new service gets a route", "payments", () -> call(gateway, "payments"));
        await("the first service keeps its route", "orders", () -> call(gateway, "orders"));
        providers.deregisterInstance("payments", HOST, payments);
        await("a deregistered service loses its route", 404, () -> call(gateway, "payments"));
    }
}
