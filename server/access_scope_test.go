package server_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	jobs "nekoq/scheduling/api"
	"nekoq/server"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	areas "nekoq/warehouse/areas/api"
)

func errorCodeOf[Q, A any](n *shopNode, c *client.Client, op *operation.Call[Q, A], q *Q) errs.Code {
	_, err := client.Call(n.Context(), c, op, q)
	return errs.CodeOf(err)
}

func TestWorkersStayInTheirArea(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		asRoot(n, &areas.Create, &areas.CreateRequest{Name: "eu"})
		asRoot(n, &api.SetRole, &api.SetRoleRequest{Role: "shop", Rules: []string{"allow read *", "allow write worker/eu"}})
		alice := n.as(basic("alice", "sesame"))
		require.Equal(t, errs.Forbidden, errorCodeOf(n, alice, &jobs.Register, &jobs.RegisterRequest{Queues: []string{"q"}}), "to read is not to work")
		own := call(n, alice, &jobs.Register, &jobs.RegisterRequest{Area: "eu", Queues: []string{"q"}}).Worker
		call(n, alice, &jobs.Poll, &jobs.PollRequest{Worker: own})

		// Another area's worker has a run.
		foreign := asRoot(n, &jobs.Register, &jobs.RegisterRequest{Queues: []string{"q"}}).Worker
		spec := jobs.JobSpec{Schedule: &jobs.Schedule{Every: operation.Duration(time.Second)}, Target: jobs.Target{Worker: &jobs.WorkerTarget{Queue: "q"}}}
		asRoot(n, &jobs.Apply, &jobs.ApplyRequest{Jobs: []jobs.NamedSpec{{Name: "pay", JobSpec: spec}}})
		run := asRoot(n, &jobs.Poll, &jobs.PollRequest{Worker: foreign, Wait: operation.Duration(20 * time.Second)}).Runs[0]

		require.Equal(t, errs.Forbidden, errorCodeOf(n, alice, &jobs.Poll, &jobs.PollRequest{Worker: foreign}))
		require.Equal(t, errs.LeaseNotFound, errorCodeOf(n, alice, &jobs.Leave, &jobs.WorkerRequest{Worker: foreign + ".eu"}))
		done := []jobs.DoneRun{{Run: run.Run, Token: run.Token, Outcome: jobs.Succeeded}}
		require.Equal(t, errs.Forbidden, errorCodeOf(n, alice, &jobs.Poll, &jobs.PollRequest{Worker: own, Done: done}))
	})
}

func TestLogInByTokenKeepsItsRules(t *testing.T) {
	n := newShopNode(t)
	_, text := n.ask("POST", "/v1/auth/tokens", `{"name":"ci","rules":["allow read key/early"]}`, "Authorization", basic("root", "secret"), "Content-Type", "application/json")
	token := text[strings.Index(text, "nqt_"):]
	token, _, _ = strings.Cut(token, `"`)
	body, err := json.Marshal(api.LogInRequest{Token: token})
	require.NoError(t, err)

	res, text := n.ask("POST", "/v1/auth/login", string(body), "Content-Type", "application/json")
	require.Equal(t, 200, res.StatusCode, text)
	cookie := res.Cookies()[0]
	for method, want := range map[string]int{"GET": 200, "DELETE": 403} {
		res, text = n.ask(method, "/v1/warehouse/kv/early", "", "Cookie", cookie.Name+"="+cookie.Value)
		require.Equal(t, want, res.StatusCode, text)
	}

	res, _ = n.ask("POST", "/v1/auth/login", `{"token":"nqt_wrong"}`, "Content-Type", "application/json")
	require.Equal(t, 401, res.StatusCode)
}

func TestRemovalFromAMistypedGroupIsRejected(t *testing.T) {
	n := newShopNode(t)
	require.Equal(t, errs.NotFound, errorCodeOf(n, n.root, &api.SetGroup, &api.SetUserGroupRequest{Group: "taem", Remove: []string{"alice"}}))
}

// The users and tokens that are loaded at startup must not point into pages of the state file, which are reused.
func TestLoadedCredentialsSurvivePageReuse(t *testing.T) {
	dir := t.TempDir()
	start := func() *shopNode {
		return &shopNode{T: t, app: startInProcess(t, server.Deps{}, func(cfg *configs.Config) { cfg.Node.DataDir = dir })}
	}
	n := start()
	enableAuth(t, n.app)
	n.root = n.as(basic("root", "secret"))
	var tokens []string
	for i := range 30 {
		tokens = append(tokens, asRoot(n, &api.CreateToken, &api.CreateTokenRequest{Name: fmt.Sprint(i)}).Text)
	}
	require.NoError(t, n.app.Stop(t.Context()))

	n = start()
	for _, token := range tokens {
		call(n, n.as(token), &api.CreateToken, &api.CreateTokenRequest{Name: "later"})
	}
}

func TestJobParametersNeedTopicPermission(t *testing.T) {
	n := newShopNode(t)
	asRoot(n, &api.SetRole, &api.SetRoleRequest{Role: "shop", Rules: []string{"allow read,write job", "allow write topic/open"}})
	for _, topic := range []string{"open", "closed"} {
		target := jobs.Target{Message: &jobs.MessageTarget{Topic: topic, Content: "{{.Params.text}}"}}
		asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Job: topic, JobSpec: jobs.JobSpec{Target: target}})
	}

	alice, params := n.as(basic("alice", "sesame")), map[string]string{"text": "hers"}
	require.Equal(t, errs.Forbidden, errorCodeOf(n, alice, &jobs.RunJob, &jobs.RunJobRequest{Job: "closed", Params: params}))
	require.Equal(t, errs.Forbidden, errorCodeOf(n, alice, &jobs.BackfillJob, &jobs.BackfillRequest{Job: "closed", Params: params}))
	require.Equal(t, errs.Forbidden, errorCodeOf(n, alice, &jobs.Rollback, &jobs.RollbackRequest{Job: "closed", Version: 1}))

	call(n, alice, &jobs.RunJob, &jobs.RunJobRequest{Job: "closed"})
	call(n, alice, &jobs.RunJob, &jobs.RunJobRequest{Job: "open", Params: params})
}
