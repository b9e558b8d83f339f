// The Java application, for both the gRPC and the 1.x SDK. ../fleet.py describes the protocol.

import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.ConfigService;
import com.alibaba.nacos.api.config.listener.AbstractListener;
import com.alibaba.nacos.api.exception.NacosException;
import com.alibaba.nacos.api.naming.NamingService;
import com.alibaba.nacos.api.naming.listener.NamingEvent;
import java.util.Objects;
import java.util.Properties;
import java.util.Scanner;
import java.util.stream.Collectors;

public class App {
  static final String GROUP = "DEFAULT_GROUP";

  static ConfigService configs;
  static NamingService naming;

  static void report(String event, String name, String value) {
    System.out.println(event + " " + name + " " + Objects.toString(value, ""));
  }

  static void execute(String[] words) throws NacosException {
    String name = words[1];
    switch (words[0]) {
      case "READ" -> report("VALUE", name, configs.getConfig(name, GROUP, 3000));
      case "REGISTER" -> naming.registerInstance(name, words[2], Integer.parseInt(words[3]));
      case "DEREGISTER" -> naming.deregisterInstance(name, words[2], Integer.parseInt(words[3]));
      case "LISTEN" -> configs.addListener(name, GROUP, new AbstractListener() {
        @Override
        public void receiveConfigInfo(String content) {
          report("CONFIG", name, content);
        }
      });
      case "SUBSCRIBE" -> naming.subscribe(name, event -> report("VIEW", name,
          ((NamingEvent) event).getInstances().stream()
              .map(instance -> instance.getPort() + (instance.isHealthy() ? "" : "!"))
              .collect(Collectors.joining(" "))));
      default -> throw new IllegalArgumentException(words[0]);
    }
  }

  public static void main(String[] arguments) throws Exception {
    Properties properties = new Properties();
    properties.put("serverAddr", arguments[0]);
    properties.put("username", arguments[1]);
    properties.put("password", arguments[2]);
    configs = NacosFactory.createConfigService(properties);
    naming = NacosFactory.createNamingService(properties);
    for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
      String line = input.nextLine();
      try {
        execute(line.split(" "));
        System.out.println("DONE " + line);
      } catch (NacosException error) {
        System.out.println(error);
        System.out.println("FAILED " + line);
      }
    }
  }
}
