import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.ConfigService;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.seata.config.Configuration;
import org.apache.seata.config.ConfigurationFactory;
import org.apache.seata.discovery.registry.RegistryFactory;
import org.apache.seata.discovery.registry.RegistryService;

/** Uses Seata's configuration and registry modules as a coordinator and its clients do. */
public class Seata extends Scenario {
    private static final String GROUP = "SEATA_GROUP";
    private static final String DATA_ID = "seata.properties";
    private static final String RETRIES = "client.tm.commitRetryCount";

    public static void main(String[] nodes) {
        new Seata().run(nodes);
    }

    private static String settings(int retries) {
        return "service.vgroupMapping.orders=default\n" + RETRIES + "=" + retries;
    }

    @Override
    void cases() throws Exception {
        for (String module : List.of("config", "registry")) {
            System.setProperty(module + ".type", "nacos");
            System.setProperty(module + ".nacos.group", GROUP);
            exportConnection(module + ".nacos.");
        }
        ConfigService operator = NacosFactory.createConfigService(connection);
        await("settings are published", true, () -> operator.publishConfig(DATA_ID, GROUP, settings(7)));
        Configuration config = ConfigurationFactory.getInstance();
        await("a setting is read", 7, () -> config.getInt(RETRIES));
        AtomicReference<String> pushed = new AtomicReference<>();
        config.addConfigListener(RETRIES, event -> pushed.set(event.getNewValue()));

        RegistryService<?> registry = RegistryFactory.getInstance();
        InetSocketAddress first = new InetSocketAddress("127.0.0.1", 8091);
        registry.register(first);
        await("a coordinator is found", List.of(first), () -> registry.lookup("orders"));

        killNode();
        await("settings are changed", true, () -> operator.publishConfig(DATA_ID, GROUP, settings(9)));
        await("a listener receives the change", "9", pushed::get);
        InetSocketAddress second = new InetSocketAddress("127.0.0.1", 8092);
        await("the coordinator moves", true, () -> {
            registry.unregister(first);
            registry.register(second);
            return true;
        });
        await("only its new address is found", List.of(second), () -> registry.lookup("orders"));
    }
}
