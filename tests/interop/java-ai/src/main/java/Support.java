// Clients, test data and assertions shared by the AI registry programs. Their arguments are the node
// addresses, and they print one line per case.

import com.alibaba.nacos.api.ai.AiFactory;
import com.alibaba.nacos.api.ai.AiService;
import com.alibaba.nacos.api.ai.model.a2a.AgentCard;
import com.alibaba.nacos.api.ai.model.mcp.McpServerBasicInfo;
import com.alibaba.nacos.api.ai.model.mcp.McpToolSpecification;
import com.alibaba.nacos.api.exception.NacosException;
import com.alibaba.nacos.api.exception.runtime.NacosRuntimeException;
import com.alibaba.nacos.common.remote.client.Connection;
import com.alibaba.nacos.common.remote.client.RpcClient;
import com.alibaba.nacos.common.utils.JacksonUtils;
import java.lang.reflect.Field;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;
import java.util.concurrent.Callable;

class Support {
  interface Action {
    void run() throws Exception;
  }

  static final int TIMEOUT_SECONDS = 45;
  /** The address of registered endpoints. Nothing connects to it. */
  static final String ENDPOINT_IP = "127.0.0.9";

  static String[] nodes;
  private static boolean hasFailed;

  static void check(String name, Action body) {
    try {
      body.run();
      System.out.println("ok   " + name);
    } catch (Throwable error) {
      hasFailed = true;
      System.out.println("FAIL " + name + ": " + error);
      error.printStackTrace(System.out);
    }
  }

  static void exit() {
    Runtime.getRuntime().halt(hasFailed ? 1 : 0);
  }

  /** Requests an action from the Rust test, and waits until it is done. */
  static void requestAction(String action) throws Exception {
    System.out.println(action);
    System.in.read();
  }

  static void assertEqual(Object expected, Object found) {
    if (!Objects.equals(expected, found)) {
      throw new AssertionError("expected " + expected + ", found " + found);
    }
  }

  /** Repeats a query until it returns the expected value. A node may not have applied a write yet. */
  static void awaitValue(Object expected, Callable<?> query) throws Exception {
    long deadline = System.nanoTime() + TIMEOUT_SECONDS * 1_000_000_000L;
    while (true) {
      Object found;
      try {
        found = query.call();
      } catch (NacosException error) {
        found = error;
      }
      if (expected.equals(found) || System.nanoTime() > deadline) {
        assertEqual(expected, found);
        return;
      }
      Thread.sleep(100);
    }
  }

  /** Checks that a call fails with this code and text, and leaves the connection healthy. */
  static void assertFails(AiService client, int code, String text, Action call) throws Exception {
    String connection = connectionId(client);
    NacosException error;
    try {
      call.run();
      throw new AssertionError("expected error " + code + ", but the call succeeded");
    } catch (NacosException thrown) {
      error = thrown;
    } catch (NacosRuntimeException thrown) {
      error = new NacosException(thrown.getErrCode(), thrown.getMessage());
    }
    if (error.getErrCode() != code || !error.getErrMsg().contains(text)) {
      throw new AssertionError("expected error " + code + " with \"" + text + "\", found " + error);
    }
    assertEqual(connection, connectionId(client));
  }

  /** Returns the ID of the client's gRPC connection, which must be healthy. */
  private static String connectionId(AiService client) throws Exception {
    RpcClient rpc = rpcClient(client);
    assertEqual(true, rpc.isRunning());
    return ((Connection) field(RpcClient.class, rpc, "currentConnection")).getConnectionId();
  }

  /** Uses reflection, because the SDK does not expose the state of its connection. */
  private static RpcClient rpcClient(AiService client) throws Exception {
    Object grpc = field(client.getClass(), client, "grpcClient");
    return (RpcClient) field(grpc.getClass(), grpc, "rpcClient");
  }

  private static Object field(Class<?> type, Object owner, String name) throws Exception {
    Field field = type.getDeclaredField(name);
    field.setAccessible(true);
    return field.get(owner);
  }

  /** Returns a client that uses only one node. */
  static AiService connect(int node, String namespace) throws Exception {
    Properties properties = new Properties();
    properties.put("serverAddr", nodes[node]);
    properties.put("namespace", namespace);
    // The default of 3 s is too short for a large request on a busy machine.
    properties.put("nacosAiRequestTimeout", "15000");
    AiService client = AiFactory.createAiService(properties);
    // If the first attempts time out, the client connects in the background.
    awaitValue(true, () -> rpcClient(client).isRunning());
    return client;
  }

  static McpServerBasicInfo server(String name, String version, String protocol, boolean isLatest) {
    Map<String, Object> detail = Map.of("version", version, "is_latest", isLatest);
    Map<String, Object> fields = Map.of("name", name, "protocol", protocol, "versionDetail", detail);
    return JacksonUtils.toObj(JacksonUtils.toJson(fields), McpServerBasicInfo.class);
  }

  /** Returns a specification with the single tool `forecast`. */
  static McpToolSpecification tools(String description, String schema) {
    Map<String, Object> tool = Map.of(
        "name", "forecast",
        "description", description,
        "inputSchema", JacksonUtils.toObj(schema),
        "outputSchema", JacksonUtils.toObj(schema));
    return JacksonUtils.toObj(JacksonUtils.toJson(Map.of("tools", List.of(tool))), McpToolSpecification.class);
  }

  /** Returns a card that has only the addresses of A2A 1.0. */
  static AgentCard card(String name, String version) {
    Map<String, Object> address =
        Map.of("url", "http://" + ENDPOINT_IP + ":1/stored", "protocolBinding", "JSONRPC", "protocolVersion", "1.0");
    Map<String, Object> fields = Map.of("name", name, "version", version, "supportedInterfaces", List.of(address));
    return JacksonUtils.toObj(JacksonUtils.toJson(fields), AgentCard.class);
  }
}
