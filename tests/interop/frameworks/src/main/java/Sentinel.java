import com.alibaba.csp.sentinel.SphO;
import com.alibaba.csp.sentinel.datasource.nacos.NacosDataSource;
import com.alibaba.csp.sentinel.slots.block.flow.FlowRule;
import com.alibaba.csp.sentinel.slots.block.flow.FlowRuleManager;
import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.ConfigService;
import com.alibaba.nacos.common.utils.JacksonUtils;
import java.util.List;
import java.util.stream.Stream;

/** Loads flow rules through Sentinel's Nacos data source, and checks which calls they block. */
public class Sentinel extends Scenario {
    private static final String GROUP = "SENTINEL_GROUP";
    private static final String DATA_ID = "shop-flow-rules";

    public static void main(String[] nodes) {
        new Sentinel().run(nodes);
    }

    private static String rulesBlocking(String resource) {
        return "[{\"resource\": \"" + resource + "\", \"count\": 0}]";
    }

    private static List<FlowRule> parse(String json) {
        return json == null ? List.of() : List.of(JacksonUtils.toObj(json, FlowRule[].class));
    }

    private static boolean isBlocked(String resource) {
        if (!SphO.entry(resource)) {
            return true;
        }
        SphO.exit();
        return false;
    }

    private static List<String> blocked() {
        return Stream.of("orders", "payments").filter(Sentinel::isBlocked).toList();
    }

    @Override
    void cases() throws Exception {
        ConfigService operator = NacosFactory.createConfigService(connection);
        await("a rule is published", true, () -> operator.publishConfig(DATA_ID, GROUP, rulesBlocking("orders")));
        var source = new NacosDataSource<>(connection, GROUP, DATA_ID, Sentinel::parse);
        FlowRuleManager.register2Property(source.getProperty());
        await("the rule blocks calls", List.of("orders"), Sentinel::blocked);

        killNode();
        await("the rule is replaced", true, () -> operator.publishConfig(DATA_ID, GROUP, rulesBlocking("payments")));
        await("only the new rule blocks calls", List.of("payments"), Sentinel::blocked);
        await("the rule is deleted", true, () -> operator.removeConfig(DATA_ID, GROUP));
        await("no call is blocked", List.of(), Sentinel::blocked);
    }
}
