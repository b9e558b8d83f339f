// An application that obeys its configs. tests/interop/rollouts/fleet.rs describes the protocol.

import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.ConfigService;
import com.alibaba.nacos.api.config.listener.AbstractListener;
import com.alibaba.nacos.api.exception.NacosException;
import com.alibaba.nacos.api.naming.NamingService;

public class RolloutApp {
  static final String GROUP = "G";
  static final String INSTANCE_IP = System.getenv("INSTANCE_IP");

  static NamingService naming;

  static void apply(String dataId, String content) throws NacosException {
    System.out.println("GOT " + dataId + " " + content);
    if (content.equals("exit")) {
      Runtime.getRuntime().halt(1);
    } else if (naming != null && content.equals("deregister")) {
      naming.deregisterInstance("app", INSTANCE_IP, 80);
    } else if (naming != null) {
      naming.registerInstance("app", INSTANCE_IP, 80);
    }
  }

  public static void main(String[] nodes) throws Exception {
    String servers = String.join(",", nodes);
    ConfigService configs = NacosFactory.createConfigService(servers);
    if (INSTANCE_IP != null) {
      naming = NacosFactory.createNamingService(servers);
    }
    for (String dataId : System.getenv("DATA_IDS").split(",")) {
      apply(dataId, configs.getConfig(dataId, GROUP, 30_000));
      configs.addListener(dataId, GROUP, new AbstractListener() {
        @Override
        public void receiveConfigInfo(String content) {
          try {
            apply(dataId, content);
          } catch (NacosException error) {
            System.out.println("FAIL " + error);
          }
        }
      });
    }
    Thread.currentThread().join();
  }
}
