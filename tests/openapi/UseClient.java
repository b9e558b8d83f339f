import com.google.gson.JsonElement;
import com.google.gson.JsonParser;
import java.nio.file.Files;
import java.nio.file.Paths;
import java.util.Arrays;
import java.util.Map;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.JSON;
import org.openapitools.client.api.*;
import org.openapitools.client.model.*;

/**
 * Uses a generated Java client. It compiles with the documented options and with the default ones.
 *
 * <p>Usage: UseClient call URL TOKEN DATA_ID | UseClient decode EXAMPLES
 */
public class UseClient {
  public static void main(String[] args) throws Exception {
    ApiClient client = new ApiClient();
    if (args[0].equals("decode")) {
      decode(args[1]);
      return;
    }
    client.setBasePath(args[1]);
    client.setBearerToken(args[2]);
    client.setReadTimeout(60_000);
    change(client, args[3]);
    diagnose(client);
  }

  static ChangePart publish(String dataId, String content) {
    Publish publish = new Publish().group("G").dataId(dataId).content(content);
    return new ChangePart(new ChangePartPublish().publish(publish));
  }

  static void change(ApiClient client, String dataId) throws ApiException {
    String content = "owner=<" + dataId + ">";
    ChangesApi changes = new ChangesApi(client);
    Done done = changes.applyChanges(
        new Changes().addChangesItem(publish(dataId, content)), null, null, null, null, null, null);
    changes.getChangeReach(new ReachRequest().addRevisionsItem(done.getRevision()), null, null);

    Matches found = new ConfigsApi(client).searchConfigsByBody(
        new SearchText().text(content), null, null, null, null, null, null, null, done.getRevision(), null);
    check(found.getMatches().size() == 1 && found.getMatches().get(0).getDataId().equals(dataId), found);

    StrategyRequest strategy = new StrategyRequest().steps(Arrays.asList(
        new NewStep().addAddressesItem("127.0.0.2").bake("1m"),
        new NewStep().count(1L).bake("1m"),
        new NewStep().percent(100).bake("1m")));
    RolloutRequest request = new RolloutRequest()
        .addChangesItem(publish(dataId, "owner=none"))
        .strategy(new RolloutRequestStrategy(strategy));
    RolloutsApi rollouts = new RolloutsApi(client);
    Rollout rollout = rollouts.getRollout(rollouts.createRollout(request, null).getId(), true, null, null);
    check(rollout.getStrategy().getSteps().get(1).getCount() == 1, rollout);
  }

  static void diagnose(ApiClient client) throws ApiException {
    ClusterApi cluster = new ClusterApi(client);
    String nodeId = cluster.getCluster(null).getNodeId();
    cluster.changeMembership(new MembershipChange().transfer(new MembershipChangeTransfer().to(nodeId)));

    ClientPage page = new ClientsApi(client).listClients(
        null, null, null, null, null, null, true, true, null, null, null, null, null, null);
    check(page.getClients().get(0).getFindings().size() == 1, page);

    for (Problem problem : cluster.listProblems(null, null, null, null).getProblems()) {
      check(!problem.getSubject().toJson().isEmpty(), problem);
      System.out.println("problem " + problem.getCode() + ", severity " + problem.getSeverity());
    }
  }

  static void decode(String file) throws Exception {
    JsonElement examples = JsonParser.parseReader(Files.newBufferedReader(Paths.get(file)));
    for (Map.Entry<String, JsonElement> entry : examples.getAsJsonObject().entrySet()) {
      // The generator renames a schema whose name Java reserves.
      String name = entry.getKey().equals("List") ? "ModelList" : entry.getKey();
      Class<?> model = Class.forName("org.openapitools.client.model." + name);
      for (JsonElement example : entry.getValue().getAsJsonArray()) {
        check(JSON.deserialize(example.toString(), model) != null, example);
      }
    }
    System.out.println("decoded " + examples.getAsJsonObject().size() + " types");
  }

  static void check(boolean holds, Object response) {
    if (!holds) {
      throw new AssertionError(response);
    }
  }
}
