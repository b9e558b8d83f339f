// An application that makes the requests in its arguments. See tests/interop/on_call.rs.

import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.ConfigService;
import com.alibaba.nacos.api.config.listener.AbstractListener;
import com.alibaba.nacos.api.exception.NacosException;
import com.alibaba.nacos.api.naming.NamingService;
import java.util.Arrays;
import java.util.Properties;

public class OnCallApp extends AbstractListener {
  @Override
  public void receiveConfigInfo(String content) {
    if ("exit".equals(content)) {
      Runtime.getRuntime().halt(1);
    }
  }

  public static void main(String[] args) throws Exception {
    Properties settings = new Properties();
    settings.setProperty("serverAddr", args[0]);
    settings.setProperty("namespace", args[1]);
    settings.setProperty("username", System.getenv("CLIENT_USER"));
    settings.setProperty("password", System.getenv("CLIENT_PASSWORD"));
    ConfigService configs = NacosFactory.createConfigService(settings);
    NamingService naming = NacosFactory.createNamingService(settings);
    for (String request : Arrays.copyOfRange(args, 2, args.length)) {
      String[] parts = request.split("/");
      String action = parts[0], group = parts[1], name = parts[2];
      try {
        if (action.equals("register")) {
          naming.registerInstance(name, group, System.getenv("CLIENT_IP"), 80);
        } else if (action.equals("subscribe")) {
          naming.subscribe(name, group, event -> {});
        } else if (action.equals("listen")) {
          configs.getConfigAndSignListener(name, group, 30_000, new OnCallApp());
        } else {
          configs.getConfig(name, group, 30_000);
        }
      } catch (NacosException error) {
        System.out.println(request + " " + error);
      }
    }
    Thread.currentThread().join();
  }
}
