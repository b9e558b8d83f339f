// Cases for 3.x clients only: fuzzy watch of services and configs, agent queries and locks.

import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.ai.AiFactory;
import com.alibaba.nacos.api.ai.AiService;
import com.alibaba.nacos.api.config.ConfigService;
import com.alibaba.nacos.api.config.listener.ConfigFuzzyWatchChangeEvent;
import com.alibaba.nacos.api.exception.NacosException;
import com.alibaba.nacos.api.exception.runtime.NacosRuntimeException;
import com.alibaba.nacos.api.lock.LockService;
import com.alibaba.nacos.api.lock.model.LockInstance;
import com.alibaba.nacos.api.naming.NamingService;
import com.alibaba.nacos.api.naming.listener.FuzzyWatchChangeEvent;
import java.util.Properties;
import java.util.TreeSet;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;

public class NewerClient {
  static final String GROUP = ConfigClient.GROUP;

  static class Changes {
    final BlockingQueue<String> changes = new LinkedBlockingQueue<>();

    void receives(String expected) throws Exception {
      TreeSet<String> others = new TreeSet<>();
      for (String change; (change = changes.poll(15, TimeUnit.SECONDS)) != null; others.add(change)) {
        if (change.equals(expected)) {
          return;
        }
      }
      throw new AssertionError("no notification for " + expected + "; received " + others);
    }
  }

  static class Services extends com.alibaba.nacos.api.naming.listener.AbstractFuzzyWatchEventWatcher {
    final Changes received = new Changes();

    @Override
    public void onEvent(FuzzyWatchChangeEvent event) {
      received.changes.add(event.getChangeType() + " " + event.getServiceName());
    }
  }

  static class Configs extends com.alibaba.nacos.api.config.listener.AbstractFuzzyWatchEventWatcher {
    final Changes received = new Changes();

    @Override
    public void onEvent(ConfigFuzzyWatchChangeEvent event) {
      received.changes.add(event.getChangedType() + " " + event.getDataId());
    }
  }

  /** Runs a case, unless the server did not offer it when the client connected. */
  static void check(String name, ConfigClient.Case body) {
    ConfigClient.check(name, () -> {
      try {
        body.run();
      } catch (Exception error) {
        if (String.valueOf(error).contains("version is too low")) {
          throw new ConfigClient.Unsupported("not supported by the server");
        }
        throw error;
      }
    });
  }

  static void services(String servers) throws Exception {
    NamingService client = NamingClient.connect(servers, null);
    NamingService other = NamingClient.connect(servers, null);
    Services watcher = new Services();
    other.registerInstance("fuzzy-old", GROUP, NamingClient.instance(1, "a"));
    NamingClient.awaitValue("1=a", () -> NamingClient.listed(client, "fuzzy-old"));
    client.fuzzyWatch("fuzzy-*", GROUP, watcher);
    watcher.received.receives("ADD_SERVICE fuzzy-old");
    other.registerInstance("fuzzy-new", GROUP, NamingClient.instance(1, "a"));
    watcher.received.receives("ADD_SERVICE fuzzy-new");
    other.deregisterInstance("fuzzy-new", GROUP, NamingClient.instance(1, "a"));
    watcher.received.receives("DELETE_SERVICE fuzzy-new");
  }

  static void configs(String servers) throws Exception {
    ConfigService client = ConfigClient.connect(servers, null);
    ConfigService other = ConfigClient.connect(servers, null);
    Configs watcher = new Configs();
    ConfigClient.assertEqual(true, other.publishConfig("fuzzy-old", GROUP, "a"));
    ConfigClient.awaitValue(client, "fuzzy-old", "a");
    client.fuzzyWatch("fuzzy-*", GROUP, watcher);
    watcher.received.receives("ADD_CONFIG fuzzy-old");
    ConfigClient.assertEqual(true, other.publishConfig("fuzzy-new", GROUP, "a"));
    watcher.received.receives("ADD_CONFIG fuzzy-new");
    ConfigClient.assertEqual(true, other.removeConfig("fuzzy-new", GROUP));
    watcher.received.receives("DELETE_CONFIG fuzzy-new");
  }

  static LockService locks(String servers) throws Exception {
    return NacosFactory.createLockService(ConfigClient.properties(servers));
  }

  static LockInstance lock(long millis) {
    return new LockInstance("interop", millis, "NACOS_LOCK");
  }

  static void locking(String servers) throws Exception {
    LockService one = locks(servers);
    LockService two = locks(servers);
    ConfigClient.assertEqual(true, one.lock(lock(30_000L)));
    ConfigClient.assertEqual(false, two.lock(lock(30_000L)));
    ConfigClient.assertEqual(true, one.unLock(lock(30_000L)));
    ConfigClient.assertEqual(true, two.lock(lock(1_000L)));
    // The lock expires on its own.
    NamingClient.awaitValue(true, () -> one.lock(lock(30_000L)));
  }

  /** Uses reflection, because this API exists only since 3.3. */
  static Lock owned(LockService service) throws Exception {
    try {
      return (Lock) service.getClass().getMethod("getReentrantLock", String.class).invoke(service, "owned");
    } catch (NoSuchMethodException none) {
      throw new ConfigClient.Unsupported("not supported by this client");
    }
  }

  static void waiting(String servers) throws Exception {
    Lock one = owned(locks(servers));
    Lock two = owned(locks(servers));
    one.lock();
    one.lock();
    ConfigClient.assertEqual(false, two.tryLock());
    BlockingQueue<Boolean> taken = new LinkedBlockingQueue<>();
    new Thread(() -> {
      try {
        taken.add(two.tryLock(60, TimeUnit.SECONDS));
        two.unlock();
      } catch (Exception error) {
        taken.add(false);
      }
    }).start();
    one.unlock();
    ConfigClient.assertEqual(null, taken.poll(3, TimeUnit.SECONDS));
    one.unlock();
    // The waiter must be notified. Without a push, it would retry only after a minute.
    ConfigClient.assertEqual(true, taken.poll(15, TimeUnit.SECONDS));
  }

  /** A query for an unknown agent must fail with 404 and leave the connection usable. */
  static void agents(String servers) throws Exception {
    AiService client = AiFactory.createAiService(ConfigClient.properties(servers));
    // An untyped error would break the connection and change the second error.
    for (int attempt = 0; attempt < 2; attempt++) {
      int code = 0;
      try {
        client.getAgentCard("absent");
      } catch (NacosException error) {
        code = error.getErrCode();
      } catch (NacosRuntimeException error) {
        code = error.getErrCode();
      }
      ConfigClient.assertEqual(NacosException.NOT_FOUND, code);
    }
  }

  public static void run(String servers) {
    check("fuzzy watch of configurations", () -> configs(servers));
    check("fuzzy watch of services", () -> services(servers));
    check("an unknown agent is reported as not found", () -> agents(servers));
    check("locks", () -> locking(servers));
    check("reentrant and blocking locks", () -> waiting(servers));
  }
}
