// The Java SDK against a cluster whose AI registry is turned off.

import com.alibaba.nacos.api.ai.AiService;

public class DisabledClient extends Support {
  /** Part of the SDK's own error message, which shows that it sent no request. */
  static final String LOCAL_ERROR = "Request Nacos server does not support";

  public static void main(String[] arguments) {
    nodes = arguments;
    check("calls fail in the client", () -> {
      AiService client = connect(0, "public");
      assertFails(client, 501, LOCAL_ERROR, () -> client.getMcpServer("weather"));
      assertFails(client, 501, LOCAL_ERROR, () -> client.releaseMcpServer(server("weather", "1", "stdio", true), null));
      assertFails(client, 501, LOCAL_ERROR, () -> client.getAgentCard("planner"));
      assertFails(client, 501, LOCAL_ERROR, () -> client.releaseAgentCard(card("planner", "1")));
    });
    exit();
  }
}
