// A2A agents through the Java SDK: an A2A 1.0 card, a batch of endpoints and a subscription.

import com.alibaba.nacos.api.ai.AiService;
import com.alibaba.nacos.api.ai.listener.AbstractNacosAgentCardListener;
import com.alibaba.nacos.api.ai.listener.NacosAgentCardEvent;
import com.alibaba.nacos.api.ai.model.a2a.AgentEndpoint;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

public class AgentClient extends Support {
  /** java_card.py reads this agent. */
  static final String NAME = "Java Bot 1";
  /** Three of the SDK's polling intervals. */
  static final int QUIET_SECONDS = 30;

  static AiService writer;
  static AiService reader;

  static AgentEndpoint endpoint(int port, String transport, String path) {
    AgentEndpoint endpoint = new AgentEndpoint();
    endpoint.setVersion("1.0.0");
    endpoint.setAddress(ENDPOINT_IP);
    endpoint.setPort(port);
    endpoint.setTransport(transport);
    endpoint.setPath(path);
    return endpoint;
  }

  static List<String> interfaces() throws Exception {
    return reader.getAgentCard(NAME).getSupportedInterfaces().stream()
        .map(it -> it.getProtocolBinding() + " " + it.getProtocolVersion() + " " + it.getUrl())
        .sorted()
        .toList();
  }

  static void batch() throws Exception {
    writer.releaseAgentCard(card(NAME, "1.0.0"));
    awaitValue(List.of("JSONRPC 1.0 http://127.0.0.9:1/stored"), AgentClient::interfaces);
    AgentEndpoint secure = endpoint(8001, "JSONRPC", "/rpc");
    secure.setSupportTls(true);
    secure.setQuery("tenant=a");
    writer.registerAgentEndpoint(NAME, List.of(secure, endpoint(8002, "HTTP+JSON", "/rest")));
    awaitValue(
        List.of("HTTP+JSON 1.0 http://127.0.0.9:8002/rest", "JSONRPC 1.0 https://127.0.0.9:8001/rpc?tenant=a"),
        AgentClient::interfaces);
    assertFails(reader, 404, "9.9.9", () -> reader.getAgentCard(NAME, "9.9.9"));
    requestAction("READ");
  }

  static void subscription() throws Exception {
    BlockingQueue<String> events = new LinkedBlockingQueue<>();
    reader.subscribeAgentCard(NAME, new AbstractNacosAgentCardListener() {
      @Override
      public void onEvent(NacosAgentCardEvent event) {
        events.add(event.getAgentCard().getVersion());
      }
    });
    assertEqual("1.0.0", events.poll(TIMEOUT_SECONDS, TimeUnit.SECONDS));
    // The SDK can deliver the first card twice: directly, and through its event queue. Its first
    // poll is 10 s later, so an event before that is not a change.
    String repeated = events.poll(3, TimeUnit.SECONDS);
    assertEqual("1.0.0", repeated == null ? "1.0.0" : repeated);
    writer.releaseAgentCard(card(NAME, "2.0.0"));
    assertEqual(null, events.poll(QUIET_SECONDS, TimeUnit.SECONDS));
    writer.releaseAgentCard(card(NAME, "3.0.0"), "SERVICE", true);
    assertEqual("3.0.0", events.poll(TIMEOUT_SECONDS, TimeUnit.SECONDS));
  }

  public static void main(String[] arguments) throws Exception {
    nodes = arguments;
    writer = connect(0, "public");
    reader = connect(2, "public");
    check("an A2A 1.0 card shows a batch of endpoints", AgentClient::batch);
    check("a subscriber is notified only of changes", AgentClient::subscription);
    exit();
  }
}
