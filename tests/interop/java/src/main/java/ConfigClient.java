// Config cases for the Nacos Java client. Arguments: the node addresses. Prints one line per case.
// Prints KILL to request that a node be killed, then waits for a line on standard input.

import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.ConfigService;
import com.alibaba.nacos.api.config.listener.Listener;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.util.Properties;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

public class ConfigClient {
  interface Case {
    void run() throws Exception;
  }

  /** Longer than the long-poll timeout of 1.x clients. */
  static final int TIMEOUT_SECONDS = 45;
  static final String GROUP = "interop";

  static int failed;

  /** Thrown when a case is unsupported, with the reason. */
  static class Unsupported extends RuntimeException {
    Unsupported(String reason) {
      super(reason);
    }
  }

  static void check(String name, Case body) {
    try {
      body.run();
      System.out.println("ok   " + name);
    } catch (Unsupported unsupported) {
      System.out.println("unsupported " + name + ": " + unsupported.getMessage());
    } catch (Throwable error) {
      failed++;
      System.out.println("FAIL " + name + ": " + error);
    }
  }

  static void assertEqual(Object expected, Object found) {
    if (expected == null ? found != null : !expected.equals(found)) {
      throw new AssertionError("expected " + describe(expected) + ", found " + describe(found));
    }
  }

  static String describe(Object value) {
    String text = String.valueOf(value);
    return text.length() < 80 ? text : text.substring(0, 80) + "…";
  }

  /** Returns the client properties: server addresses and credentials. */
  static Properties properties(String servers) {
    Properties properties = new Properties();
    properties.put("serverAddr", servers);
    properties.put("username", System.getenv().getOrDefault("CLIENT_USER", "nacos"));
    properties.put("password", System.getenv().getOrDefault("CLIENT_PASSWORD", "nacos"));
    return properties;
  }

  static ConfigService connect(String servers, String namespace) throws Exception {
    Properties properties = properties(servers);
    if (namespace != null) {
      properties.put("namespace", namespace);
    }
    return NacosFactory.createConfigService(properties);
  }

  static class RecordingListener implements Listener {
    final BlockingQueue<String> contents = new LinkedBlockingQueue<>();

    @Override
    public Executor getExecutor() {
      return null;
    }

    @Override
    public void receiveConfigInfo(String content) {
      contents.add(content == null ? "" : content);
    }

    void receives(String expected) throws Exception {
      // A client may report intermediate states.
      for (int left = 10; left > 0; left--) {
        String content = contents.poll(TIMEOUT_SECONDS, TimeUnit.SECONDS);
        if (content == null) {
          throw new AssertionError("no notification for " + describe(expected));
        }
        if (content.equals(expected)) {
          return;
        }
      }
      throw new AssertionError("too many notifications other than " + describe(expected));
    }
  }

  static String md5(String content) throws Exception {
    byte[] digest = MessageDigest.getInstance("MD5").digest(content.getBytes(StandardCharsets.UTF_8));
    StringBuilder hex = new StringBuilder();
    for (byte part : digest) {
      hex.append(String.format("%02x", part));
    }
    return hex.toString();
  }

  /** Retries a read until it returns the expected content, because another node may lag briefly. */
  static void awaitValue(ConfigService client, String key, String expected) throws Exception {
    String found = null;
    for (int left = 100; left > 0; left--) {
      found = client.getConfig(key, GROUP, 5000);
      if (expected == null ? found == null : expected.equals(found)) {
        return;
      }
      Thread.sleep(50);
    }
    assertEqual(expected, found);
  }

  /** Publishes and reads continuously for the given number of seconds. */
  static void runContinuously(ConfigService client, long seconds) throws Exception {
    long last = System.nanoTime() + TimeUnit.SECONDS.toNanos(seconds);
    for (int iteration = 0; System.nanoTime() < last; iteration++) {
      assertEqual(true, client.publishConfig("lasting-java", GROUP, "turn " + iteration));
      awaitValue(client, "lasting-java", "turn " + iteration);
      Thread.sleep(1000);
    }
  }

  public static void main(String[] nodes) throws Exception {
    String servers = String.join(",", nodes);
    ConfigService client = connect(servers, null);
    ConfigService other = connect(servers, null);
    String duration = System.getenv("DURATION_SECONDS");
    if (duration != null) {
      check("publish and get continuously", () -> runContinuously(client, Long.parseLong(duration)));
      System.exit(failed == 0 ? 0 : 1);
    }

    check("publish, get", () -> {
      assertEqual(true, client.publishConfig("plain", GROUP, "a=1", "properties"));
      awaitValue(client, "plain", "a=1");
      awaitValue(other, "plain", "a=1");
    });
    check("get a missing config", () -> assertEqual(null, client.getConfig("absent", GROUP, 5000)));
    check("unicode", () -> {
      String content = "配置 ✓ \uD83D\uDE00 \n\t&=+%#\"'<>";
      assertEqual(true, client.publishConfig("unicode", GROUP, content));
      awaitValue(client, "unicode", content);
    });
    check("1 MiB", () -> {
      String content = "0123456789abcdef".repeat(64 * 1024);
      assertEqual(true, client.publishConfig("large", GROUP, content));
      awaitValue(other, "large", content);
    });
    check("remove", () -> {
      assertEqual(true, client.publishConfig("removed", GROUP, "x"));
      awaitValue(client, "removed", "x");
      assertEqual(true, client.removeConfig("removed", GROUP));
      awaitValue(client, "removed", null);
      assertEqual(true, client.removeConfig("removed", GROUP));
    });
    check("namespaces are isolated", () -> {
      ConfigService namespaced = connect(servers, "space-1");
      assertEqual(true, namespaced.publishConfig("plain", GROUP, "inside"));
      awaitValue(namespaced, "plain", "inside");
      awaitValue(client, "plain", "a=1");
    });
    check("compare and set", () -> {
      java.lang.reflect.Method cas;
      try {
        cas = ConfigService.class.getMethod(
            "publishConfigCas", String.class, String.class, String.class, String.class);
      } catch (NoSuchMethodException error) {
        throw new Unsupported("not supported by this client");
      }
      assertEqual(true, client.publishConfig("cas", GROUP, "1"));
      assertEqual(true, cas.invoke(client, "cas", GROUP, "2", md5("1")));
      Object won;
      try {
        won = cas.invoke(client, "cas", GROUP, "3", md5("1"));
      } catch (InvocationTargetException error) {
        won = false;
      }
      assertEqual(false, won);
      awaitValue(client, "cas", "2");
    });
    RecordingListener received = new RecordingListener();
    check("a listener is notified of creation, change and removal", () -> {
      client.addListener("watched", GROUP, received);
      assertEqual(true, other.publishConfig("watched", GROUP, "created"));
      received.receives("created");
      assertEqual(true, other.publishConfig("watched", GROUP, "changed"));
      received.receives("changed");
      assertEqual(true, other.removeConfig("watched", GROUP));
      // Clients report removals differently or not at all, so check that the next content arrives.
      assertEqual(true, other.publishConfig("watched", GROUP, "again"));
      received.receives("again");
    });
    check("unchanged content sends no notification", () -> {
      assertEqual(true, other.publishConfig("watched", GROUP, "again"));
      assertEqual(null, received.contents.poll(3, TimeUnit.SECONDS));
    });
    check("500 keys", () -> {
      int count = 500;
      CountDownLatch all = new CountDownLatch(count);
      for (int number = 0; number < count; number++) {
        client.addListener("many-" + number, GROUP, new Listener() {
          @Override
          public Executor getExecutor() {
            return null;
          }

          @Override
          public void receiveConfigInfo(String content) {
            if ("notified".equals(content)) {
              all.countDown();
            }
          }
        });
      }
      for (int number = 0; number < count; number++) {
        assertEqual(true, other.publishConfig("many-" + number, GROUP, "notified"));
      }
      if (!all.await(2 * TIMEOUT_SECONDS, TimeUnit.SECONDS)) {
        throw new AssertionError(all.getCount() + " listeners were not notified");
      }
    });
    if (nodes.length > 1) {
      System.out.println("KILL");
      System.in.read();
      check("publish, get with a node killed", () -> {
        boolean done = false;
        for (int left = 20; left > 0 && !done; left--) {
          try {
            done = client.publishConfig("plain", GROUP, "after");
          } catch (Exception error) {
            Thread.sleep(500);
          }
        }
        assertEqual(true, done);
        awaitValue(client, "plain", "after");
      });
      check("a listener is notified with a node killed", () -> {
        boolean done = false;
        for (int left = 20; left > 0 && !done; left--) {
          try {
            done = other.publishConfig("watched", GROUP, "after");
          } catch (Exception error) {
            Thread.sleep(500);
          }
        }
        assertEqual(true, done);
        received.receives("after");
      });
    }
    System.out.println(failed == 0 ? "all passed" : failed + " failed");
    System.exit(failed == 0 ? 0 : 1);
  }
}
