// Naming cases for the Nacos Java client. Arguments: the node addresses. Prints one line per case.
// Prints KILL to request that a node be killed, then waits for a line on standard input.

import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.naming.NamingService;
import com.alibaba.nacos.api.naming.listener.Event;
import com.alibaba.nacos.api.naming.listener.EventListener;
import com.alibaba.nacos.api.naming.listener.NamingEvent;
import com.alibaba.nacos.api.naming.pojo.Instance;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

public class NamingClient {
  static final String GROUP = ConfigClient.GROUP;
  static final int TIMEOUT_SECONDS = ConfigClient.TIMEOUT_SECONDS;
  static final String IP = "127.0.0.1";

  static NamingService connect(String servers, String namespace) throws Exception {
    Properties properties = ConfigClient.properties(servers);
    if (namespace != null) {
      properties.put("namespace", namespace);
    }
    return NacosFactory.createNamingService(properties);
  }

  /** Returns an instance that expires quickly if the client stops sending heartbeats. */
  static Instance instance(int port, String version) {
    Instance instance = new Instance();
    instance.setIp(IP);
    instance.setPort(port);
    instance.addMetadata("version", version);
    instance.addMetadata("preserved.heart.beat.interval", "1000");
    instance.addMetadata("preserved.heart.beat.timeout", "3000");
    instance.addMetadata("preserved.ip.delete.timeout", "5000");
    return instance;
  }

  /** Formats instances as sorted port=version pairs, such as "1=a 2=b". */
  static String describe(List<Instance> instances) {
    TreeSet<String> describe = new TreeSet<>();
    for (Instance instance : instances) {
      describe.add(instance.getPort() + "=" + instance.getMetadata().get("version"));
    }
    return String.join(" ", describe);
  }

  /** Queries the server, bypassing the client's cache. */
  static String listed(NamingService client, String service) throws Exception {
    return describe(client.getAllInstances(service, GROUP, new ArrayList<>(), false));
  }

  /** Retries until the call returns the expected value. */
  static void awaitValue(Object expected, Callable<?> query) throws Exception {
    Object found = null;
    for (long end = System.nanoTime() + TIMEOUT_SECONDS * 1_000_000_000L; System.nanoTime() < end; ) {
      found = query.call();
      if (expected.equals(found)) {
        return;
      }
      Thread.sleep(50);
    }
    ConfigClient.assertEqual(expected, found);
  }

  static class RecordingListener implements EventListener {
    final BlockingQueue<String> lists = new LinkedBlockingQueue<>();

    @Override
    public void onEvent(Event event) {
      lists.add(describe(((NamingEvent) event).getInstances()));
    }

    void receives(String expected) throws Exception {
      TreeSet<String> others = new TreeSet<>();
      for (String list; (list = lists.poll(TIMEOUT_SECONDS, TimeUnit.SECONDS)) != null; others.add(list)) {
        if (list.equals(expected)) {
          return;
        }
      }
      throw new AssertionError("no notification for " + expected + "; received " + others);
    }
  }

  interface Action {
    void run() throws Exception;
  }

  static void eventually(Action action) throws Exception {
    for (int left = 20; ; left--) {
      try {
        action.run();
        return;
      } catch (Exception error) {
        if (left == 0) {
          throw error;
        }
        Thread.sleep(500);
      }
    }
  }

  /** Queries continuously while a node is killed. Errors are allowed, but wrong lists are not. */
  static class Watch extends Thread {
    final NamingService client;
    final Set<String> lists = new ConcurrentSkipListSet<>();
    volatile boolean isStopped;

    Watch(NamingService client) {
      this.client = client;
    }

    @Override
    public void run() {
      while (!isStopped) {
        try {
          lists.add(listed(client, "lasting"));
          Thread.sleep(20);
        } catch (Exception error) {
          // The queried node is down.
        }
      }
    }
  }

  public static void main(String[] nodes) throws Exception {
    String servers = String.join(",", nodes);
    NamingService client = connect(servers, null);
    NamingService other = connect(nodes[nodes.length - 1], null);

    ConfigClient.check("register, list, deregister", () -> {
      client.registerInstance("plain", GROUP, instance(1, "a"));
      for (String node : nodes) {
        NamingService query = connect(node, null);
        awaitValue("1=a", () -> listed(query, "plain"));
      }
      Instance found = other.selectOneHealthyInstance("plain", GROUP);
      ConfigClient.assertEqual(IP + ":1 DEFAULT", found.toInetAddr() + " " + found.getClusterName());
      awaitValue(true, () -> other.getServicesOfServer(1, 100, GROUP).getData().contains("plain"));
      client.deregisterInstance("plain", GROUP, instance(1, "a"));
      awaitValue("", () -> listed(other, "plain"));
    });
    RecordingListener received = new RecordingListener();
    ConfigClient.check("a subscriber is notified of instance changes", () -> {
      client.subscribe("watched", GROUP, received);
      other.registerInstance("watched", GROUP, instance(1, "a"));
      received.receives("1=a");
      NamingService third = connect(servers, null);
      third.registerInstance("watched", GROUP, instance(2, "a"));
      received.receives("1=a 2=a");
      other.registerInstance("watched", GROUP, instance(1, "b"));
      received.receives("1=b 2=a");
      // The client's cache must be up to date too.
      ConfigClient.assertEqual("1=b 2=a", describe(client.getAllInstances("watched", GROUP)));
      other.deregisterInstance("watched", GROUP, instance(1, "b"));
      received.receives("2=a");
    });
    ConfigClient.check("unsubscribe", () -> {
      client.unsubscribe("watched", GROUP, received);
      received.lists.clear();
      other.registerInstance("watched", GROUP, instance(3, "a"));
      awaitValue(true, () -> listed(client, "watched").contains("3=a"));
      ConfigClient.assertEqual(null, received.lists.poll(2, TimeUnit.SECONDS));
    });
    ConfigClient.check("batch registration", () -> {
      java.lang.reflect.Method register;
      java.lang.reflect.Method deregister;
      try {
        Class<?>[] parameters = {String.class, String.class, List.class};
        register = NamingService.class.getMethod("batchRegisterInstance", parameters);
        deregister = NamingService.class.getMethod("batchDeregisterInstance", parameters);
      } catch (NoSuchMethodException error) {
        throw new ConfigClient.Unsupported("not supported by this client");
      }
      register.invoke(client, "batch", GROUP, List.of(instance(1, "a"), instance(2, "a"), instance(3, "a")));
      awaitValue("1=a 2=a 3=a", () -> listed(other, "batch"));
      deregister.invoke(client, "batch", GROUP, List.of(instance(2, "a")));
      awaitValue("1=a 3=a", () -> listed(other, "batch"));
    });
    ConfigClient.check("weights", () -> {
      Instance heavy = instance(1, "a");
      heavy.setWeight(2.5);
      client.registerInstance("weights", GROUP, heavy);
      awaitValue("1=a", () -> listed(other, "weights"));
      ConfigClient.assertEqual(2.5, other.selectInstances("weights", GROUP, true, false).get(0).getWeight());
      heavy.setWeight(0);
      client.registerInstance("weights", GROUP, heavy);
      awaitValue(0, () -> other.selectInstances("weights", GROUP, true, false).size());
      ConfigClient.assertEqual("1=a", listed(other, "weights"));
    });
    ConfigClient.check("disabled instances", () -> {
      Instance disabled = instance(1, "a");
      disabled.setEnabled(false);
      client.registerInstance("disabled", GROUP, disabled);
      client.registerInstance("enabled", GROUP, instance(1, "a"));
      awaitValue("1=a", () -> listed(other, "enabled"));
      ConfigClient.assertEqual("", listed(other, "disabled"));
      client.registerInstance("disabled", GROUP, instance(1, "b"));
      awaitValue("1=b", () -> listed(other, "disabled"));
    });
    ConfigClient.check("groups and namespaces are isolated", () -> {
      NamingService namespaced = connect(servers, "space-1");
      namespaced.registerInstance("apart", GROUP, instance(1, "a"));
      client.registerInstance("apart", GROUP, instance(2, "a"));
      client.registerInstance("apart", "another", instance(3, "a"));
      awaitValue("1=a", () -> listed(namespaced, "apart"));
      awaitValue("2=a", () -> listed(other, "apart"));
      awaitValue("3=a", () -> describe(other.getAllInstances("apart", "another", false)));
    });
    ConfigClient.check("a persistent instance survives its client", () -> {
      NamingService shortLived = connect(servers, null);
      Instance persistent = instance(1, "a");
      persistent.setEphemeral(false);
      shortLived.registerInstance("persistent", GROUP, persistent);
      awaitValue("1=a", () -> listed(other, "persistent"));
      shortLived.shutDown();
      Thread.sleep(1000);
      ConfigClient.assertEqual("1=a", listed(other, "persistent"));
      other.deregisterInstance("persistent", GROUP, persistent);
      awaitValue("", () -> listed(client, "persistent"));
    });
    ConfigClient.check("closing a client removes its instance", () -> {
      NamingService shortLived = connect(servers, null);
      shortLived.registerInstance("brief", GROUP, instance(1, "a"));
      awaitValue("1=a", () -> listed(other, "brief"));
      shortLived.shutDown();
      awaitValue("", () -> listed(other, "brief"));
    });
    // Each subscriber also registers an instance.
    List<NamingService> many = new ArrayList<>();
    List<RecordingListener> all = new ArrayList<>();
    TreeSet<String> expectedInstances = new TreeSet<>();
    ConfigClient.check("20 subscribers", () -> {
      for (int number = 0; number < 20; number++) {
        many.add(connect(servers, null));
        all.add(new RecordingListener());
        many.get(number).subscribe("lasting", GROUP, all.get(number));
      }
      for (int number = 0; number < 20; number++) {
        many.get(number).registerInstance("lasting", GROUP, instance(100 + number, "a"));
        expectedInstances.add(100 + number + "=a");
      }
      for (RecordingListener one : all) {
        one.receives(String.join(" ", expectedInstances));
      }
    });
    if (nodes.length > 1) {
      Watch watch = new Watch(other);
      watch.start();
      System.out.println("KILL");
      System.in.read();
      ConfigClient.check("register with a node killed", () -> {
        eventually(() -> client.registerInstance("after", GROUP, instance(1, "a")));
        awaitValue("1=a", () -> listed(other, "after"));
      });
      ConfigClient.check("subscribers are notified with a node killed", () -> {
        eventually(() -> client.registerInstance("lasting", GROUP, instance(200, "b")));
        for (RecordingListener one : all) {
          one.receives(String.join(" ", expectedInstances) + " 200=b");
        }
      });
      ConfigClient.check("no instance is missed with a node killed", () -> {
        String before = String.join(" ", expectedInstances);
        awaitValue(true, () -> watch.lists.contains(before + " 200=b"));
        watch.isStopped = true;
        watch.join();
        ConfigClient.assertEqual(new TreeSet<>(List.of(before, before + " 200=b")), watch.lists);
      });
    }
    newer(servers);
    System.out.println(ConfigClient.failed == 0 ? "all passed" : ConfigClient.failed + " failed");
    System.exit(ConfigClient.failed == 0 ? 0 : 1);
  }

  /** Runs the cases for 3.x clients. They are compiled only with those versions. */
  static void newer(String servers) throws Exception {
    try {
      Class.forName("NewerClient").getMethod("run", String.class).invoke(null, servers);
    } catch (ClassNotFoundException error) {
      // This client is older than 3.x.
    }
  }
}
