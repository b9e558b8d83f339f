// Uses configuration and naming through an address server. Argument: the endpoint, as host:port.
// Prints one line, waits for a line on standard input while the test replaces the node, and prints
// a second line.

import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.ConfigService;
import com.alibaba.nacos.api.exception.NacosException;
import com.alibaba.nacos.api.naming.NamingService;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;

public class EndpointClient {
  static final String GROUP = ConfigClient.GROUP;

  /** Retries for four refresh intervals of the server list. */
  static void eventually(Callable<Boolean> condition) throws Exception {
    long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(120);
    NacosException last = null;
    while (System.nanoTime() < deadline) {
      try {
        if (condition.call()) {
          return;
        }
      } catch (NacosException error) {
        last = error;
      }
      Thread.sleep(200);
    }
    throw new AssertionError("timed out; last error: " + last);
  }

  public static void main(String[] arguments) throws Exception {
    Properties properties = new Properties();
    String[] endpoint = arguments[0].split(":");
    properties.put("endpoint", endpoint[0]);
    properties.put("endpointPort", endpoint[1]);
    ConfigService configs = NacosFactory.createConfigService(properties);
    NamingService naming = NacosFactory.createNamingService(properties);
    ConfigClient.RecordingListener listener = new ConfigClient.RecordingListener();
    configs.addListener("endpoint", GROUP, listener);

    ConfigClient.check("before the change", () -> {
      eventually(() -> configs.publishConfig("endpoint", GROUP, "before"));
      listener.receives("before");
      naming.registerInstance("endpoint", GROUP, NamingClient.instance(1, "a"));
    });
    System.in.read();
    ConfigClient.check("after the change", () -> {
      eventually(() -> configs.publishConfig("endpoint", GROUP, "after"));
      listener.receives("after");
      eventually(() -> NamingClient.listed(naming, "endpoint").equals("1=a"));
    });
    System.exit(ConfigClient.failed == 0 ? 0 : 1);
  }
}
