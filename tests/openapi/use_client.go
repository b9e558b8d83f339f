// Uses a generated Go client.
//
// Usage: client call URL TOKEN DATA_ID | client decode EXAMPLES
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	api "github.com/GIT_USER_ID/GIT_REPO_ID"
)

func main() {
	log.SetFlags(log.Lshortfile)
	if os.Args[1] == "decode" {
		decode(os.Args[2])
		return
	}
	config := api.NewConfiguration()
	config.Servers = api.ServerConfigurations{{URL: os.Args[2]}}
	client := api.NewAPIClient(config)
	ctx := context.WithValue(context.Background(), api.ContextAccessToken, os.Args[3])
	change(ctx, client, os.Args[4])
	diagnose(ctx, client)
}

func publish(dataID, content string) []api.ChangePart {
	part := api.NewChangePartPublish(*api.NewPublish("G", dataID, content))
	return []api.ChangePart{{ChangePartPublish: part}}
}

func change(ctx context.Context, client *api.APIClient, dataID string) {
	content := "owner=<" + dataID + ">"
	done := must(client.ChangesAPI.ApplyChanges(ctx).Changes(*api.NewChanges(publish(dataID, content))).Execute())
	must(client.ChangesAPI.GetChangeReach(ctx).ReachRequest(api.ReachRequest{Revisions: []int64{done.Revision}}).Execute())

	search := client.ConfigsAPI.SearchConfigsByBody(ctx).SearchText(api.SearchText{Text: content})
	found := must(search.MinRevision(done.Revision).Execute())
	check(len(found.Matches) == 1 && found.Matches[0].DataId == dataID, found)

	bake := api.PtrString("1m")
	request := api.NewRolloutRequest(publish(dataID, "owner=none"))
	request.SetStrategy(api.RolloutRequestStrategy{StrategyRequest: &api.StrategyRequest{Steps: []api.NewStep{
		{Addresses: []string{"127.0.0.2"}, Bake: bake},
		{Count: api.PtrInt64(1), Bake: bake},
		{Percent: api.PtrInt32(100), Bake: bake},
	}}})
	request.SetNotAfter(api.RolloutRequestNotAfter{Int64: api.PtrInt64(time.Now().Add(time.Hour).UnixMilli())})
	saved, err := json.Marshal(request)
	check(err == nil, err)
	err = json.Unmarshal(saved, request)
	check(err == nil, err)
	created := must(client.RolloutsAPI.CreateRollout(ctx).RolloutRequest(*request).Execute())
	rollout := must(client.RolloutsAPI.GetRollout(ctx, created.Id).Diff(true).Execute())
	check(rollout.Strategy.Steps[1].GetCount() == 1, rollout)
}

func diagnose(ctx context.Context, client *api.APIClient) {
	transfer := api.NewMembershipChangeTransfer()
	transfer.SetTo(must(client.ClusterAPI.GetCluster(ctx).Execute()).NodeId)
	must(client.ClusterAPI.ChangeMembership(ctx).MembershipChange(api.MembershipChange{Transfer: transfer}).Execute())

	page := must(client.ClientsAPI.ListClients(ctx).Problems(true).Summary(true).Execute())
	check(len(page.Clients[0].Findings) == 1, page)

	for _, problem := range must(client.ClusterAPI.ListProblems(ctx).Execute()).Problems {
		check(problem.Subject.Type != "", problem)
		fmt.Printf("problem %s, severity %s\n", problem.Code, problem.Severity)
	}
}

// decode reads each example into its type. later_release.py generates the table `models`.
func decode(file string) {
	text, err := os.ReadFile(file)
	check(err == nil, err)
	var examples map[string][]json.RawMessage
	check(json.Unmarshal(text, &examples) == nil, file)
	for name, values := range examples {
		for _, value := range values {
			err := json.Unmarshal(value, models[name])
			check(err == nil, fmt.Sprint(name, ": ", err))
		}
	}
	fmt.Printf("decoded %d types\n", len(examples))
}

func must[T any](result T, response *http.Response, err error) T {
	if failure, ok := err.(*api.GenericOpenAPIError); ok {
		log.Panicf("%s: %v: %s", response.Request.URL, err, failure.Body())
	}
	check(err == nil, err)
	return result
}

func check(holds bool, response any) {
	if !holds {
		log.Panicf("unexpected: %+v", response)
	}
}
