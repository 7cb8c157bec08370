package workloads_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/hosts"
	"nekoq/hosts/api"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

var everywhere = api.Selector{All: true, Deep: true}

func (s *site) uplink() *api.Uplink {
	return succeed(s.t, s.root, &api.GetUplink, &api.UplinkRequest{})
}

// attach waits until s is connected to parent, and so knows its ancestors.
func (s *site) attach(parent *site, name string) *site {
	succeed(s.t, s.root, &api.Attach, &api.AttachRequest{Token: parent.invite(nil), Name: name})
	wait.For(s.t, name+" is connected", func() bool { return s.uplink().State == api.UplinkConnected })
	return s
}

func (s *site) dispatch(r *api.DispatchRequest) uint64 {
	return succeed(s.t, s.root, &api.Dispatch, r).ID
}

// results waits for a command to finish, and returns its stored results by path, such as eu/web1.
func (s *site) results(command uint64) map[string]api.Result {
	id := api.CommandRequest{Command: command}
	wait.For(s.t, "the command finishes", func() bool { return !succeed(s.t, s.root, &api.GetCommand, &id).Finished.IsZero() })

	byPath := map[string]api.Result{}
	var add func(prefix string, results []api.Result)
	add = func(prefix string, results []api.Result) {
		for _, r := range results {
			byPath[prefix+r.Host] = r
			add(prefix+r.Host+"/", r.Children)
		}
	}
	add("", succeed(s.t, s.root, &api.ListResults, &api.ListResultsRequest{CommandRequest: id}).Results)
	return byPath
}

func outcomesOf(results map[string]api.Result) map[string]string {
	outcomes := map[string]string{}
	for path, r := range results {
		outcomes[path] = strings.TrimSpace(r.State + " " + r.Code)
	}
	return outcomes
}

func TestDeepCommandReachesGrandchildren(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		eu := startHosts(t).attach(root, "eu")
		paris := startHosts(t).attach(eu, "paris")
		web0, web1, web2, db := root.host("web0", "web"), eu.host("web1", "web"), paris.host("web2", "web"), eu.host("db", "db")
		require.Equal(t, []string{root.uplink().ID, eu.uplink().ID}, paris.uplink().Ancestors)

		command := root.dispatch(reloadOn(api.Selector{Labels: map[string]string{"role": "web"}, Deep: true}))
		web0.reply(api.Output{})
		web1.reply(api.Output{})
		task := web2.nextTask()
		require.Equal(t, []string{"nginx"}, task.Args)
		require.LessOrEqual(t, time.Duration(task.TimeLeft), time.Hour-2*time.Second)
		web2.finish(task, api.Failed, "no such unit")

		results := root.results(command)
		require.Equal(t, map[string]string{"web0": "ok", "eu": "failed", "eu/web1": "ok", "eu/paris": "failed", "eu/paris/web2": "failed"}, outcomesOf(results))
		require.Equal(t, "no such unit", results["eu/paris/web2"].Stdout)
		require.Equal(t, "not ok: paris/web2 (failed)", results["eu"].Error)

		// A subtree without a matching host is no failure, and processors are reached too.
		command = root.dispatch(&api.DispatchRequest{
			Selector: api.Selector{Labels: map[string]string{"role": "db"}, Deep: true}, Message: api.Message{Type: "resize", Input: []byte("in")},
		})
		task = db.nextTask()
		require.Equal(t, api.Message{Type: "resize", Input: []byte("in")}, task.Message)
		db.finish(task, api.OK, "")
		require.Equal(t, map[string]string{"eu": "ok", "eu/db": "ok", "eu/paris": "ok no_hosts"}, outcomesOf(root.results(command)))
	})
}

func TestCancellationReachesHostsOfGrandchildren(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		paused := startHosts(t).attach(startHosts(t).attach(root, "eu"), "paris").host("paused", "web")
		command := root.dispatch(reloadOn(everywhere))
		task := paused.nextTask()
		refusal := func() string {
			return succeed(t, paused.client, &api.ConfirmTask, &api.TaskRef{ID: task.ID, Key: task.Key}).Refusal
		}
		require.Empty(t, refusal())

		succeed(t, root.root, &api.CancelCommand, &api.CommandRequest{Command: command})
		wait.For(t, "the host may no longer begin", func() bool { return refusal() != "" })
		succeed(t, paused.client, &api.ReportResult, &api.ResultReport{ID: task.ID, Key: task.Key, Outcome: api.Refused, Error: refusal()})
		require.Equal(t, api.Skipped, root.results(command)["eu/paris/paused"].State)
	})
}

// salt#30528
func TestRootReportsUnresponsiveGrandchild(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		startHosts(t).attach(startHosts(t).attach(root, "eu"), "paris").host("silent", "web")

		// Each level has one second to report.
		request := reloadOn(everywhere)
		request.Timeout = operation.Duration(2500 * time.Millisecond)
		results := root.results(root.dispatch(request))
		require.Equal(t, api.TimedOut, results["eu/paris/silent"].State)
		require.Equal(t, "not ok: paris/silent (timed_out)", results["eu"].Error)

		request.Timeout = operation.Duration(time.Second)
		require.Contains(t, root.results(root.dispatch(request))["eu"].Error, "no time is left")
	})
}

func TestParentActsAsAUserOfTheChild(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root, eu := startHosts(t), startHosts(t)
		eu.enableAuthentication()
		web := eu.host("web1", "web")

		// Choosing the parent requires permission to administer its user.
		fail(t, errs.Forbidden, eu.grant("operator", "allow * *", "deny write,admin auth"), &api.Attach, &api.AttachRequest{Token: root.invite(nil)})
		eu.attach(root, "eu")

		refused := func(why string) {
			t.Helper()
			r := root.results(root.dispatch(reloadOn(everywhere)))["eu"]
			require.Equal(t, []string{api.Refused, api.CodeNotAllowed}, []string{r.State, r.Code})
			require.Contains(t, r.Error, why)
			require.Contains(t, r.Error, "`allow write command/reload` and `allow write host/*`")
		}
		refused("no enabled user parent")
		eu.grant(api.ParentUser, "allow write host/*")
		refused("parent may not write command/reload")
		eu.grant(api.ParentUser, "allow write command/reload")
		refused("parent may not write host/default/web1")

		eu.grant(api.ParentUser, "allow write command/reload", "allow write host/*")
		command := root.dispatch(reloadOn(everywhere))
		web.reply(api.Output{})
		require.Equal(t, map[string]string{"eu": "ok", "eu/web1": "ok"}, outcomesOf(root.results(command)))

		commands := succeed(t, eu.root, &api.ListCommands, &api.ListCommandsRequest{}).Commands
		require.Len(t, commands, 1)
		require.Equal(t, api.ParentUser, commands[0].Actor)
	})
}

func TestLoopsAndDepthAreLimited(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		chain := []*site{startHosts(t)}
		for level := 2; level <= api.MaxTreeDepth; level++ {
			chain = append(chain, startHosts(t).attach(chain[level-2], fmt.Sprint("l", level)))
		}
		root, last, other := chain[0], chain[len(chain)-1], startHosts(t)

		rejected := func(child, parent *site, why string) {
			t.Helper()
			require.ErrorContains(t, fail(t, errs.FailedPrecond, child.root, &api.Attach, &api.AttachRequest{Token: parent.invite(nil)}), why)
			require.Equal(t, api.UplinkDetached, child.uplink().State)
		}
		rejected(other, other, "cannot attach to itself")
		rejected(root, chain[1], "a cluster below this one")
		rejected(root, last, "a cluster below this one")
		rejected(other, last, "at most 8 levels")

		web := last.host("web", "web")
		command := root.dispatch(reloadOn(everywhere))
		web.reply(api.Output{})
		require.Equal(t, api.OK, root.results(command)["l2/l3/l4/l5/l6/l7/l8/web"].State)

		// Attaching the root brings its subtree along, so only a command finds the ninth level.
		root.attach(other, "l1")
		require.Equal(t, "refused loop", outcomesOf(other.results(other.dispatch(reloadOn(everywhere))))["l1/l2/l3/l4/l5/l6/l7/l8"])
	})
}

// A cluster that has not heard of its ancestors yet cannot reject a loop at enrolment.
func TestCommandIsNotForwardedInACycle(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		eu := startHosts(t).attach(root, "eu")
		eu.host("web", "web")

		request := reloadOn(everywhere)
		request.Path = []string{eu.uplink().ID}
		command, err := server.Find[*hosts.Service](root.node.App).Dispatch(t.Context(), request)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"eu": "refused loop"}, outcomesOf(root.results(command.ID)))
		require.Empty(t, succeed(t, eu.root, &api.ListCommands, &api.ListCommandsRequest{}).Commands)
	})
}

func TestAttachAndDetach(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root, eu := startHosts(t), startHosts(t)
		fail(t, errs.NotFound, eu.root, &api.Detach, &operation.Empty{})
		fail(t, errs.InvalidArgument, eu.root, &api.Attach, &api.AttachRequest{Token: "nqa1.nonsense"})
		fail(t, errs.InvalidArgument, eu.root, &api.Attach, &api.AttachRequest{Token: root.invite(nil), Name: "Not a name"})

		token := root.invite(nil)
		link := succeed(t, eu.root, &api.Attach, &api.AttachRequest{Token: token})
		require.Equal(t, "cluster-"+link.ID[:8], link.Name)
		require.True(t, succeed(t, root.root, &api.GetHost, &api.HostRequest{Host: link.Name}).Cluster)
		fail(t, errs.Conflict, eu.root, &api.Attach, &api.AttachRequest{Token: root.invite(nil)})

		succeed(t, root.root, &api.RemoveHost, &api.HostRequest{Host: link.Name})
		wait.For(t, "the child reports that its key is revoked", func() bool { return strings.Contains(eu.uplink().Error, "revoked") })

		succeed(t, eu.root, &api.Detach, &operation.Empty{})
		require.Equal(t, &api.Uplink{State: api.UplinkDetached, ID: link.ID}, eu.uplink())
		require.ErrorContains(t, fail(t, errs.FailedPrecond, eu.root, &api.Attach, &api.AttachRequest{Token: token}), "used up")
		eu.attach(root, "eu")
	})
}

func TestAttachObeysOutgoingRules(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		eu := startHosts(t, func(c *configs.Config) { c.Outgoing.Deny = []string{"127.0.0.1"} })

		require.ErrorContains(t, fail(t, errs.FailedPrecond, eu.root, &api.Attach, &api.AttachRequest{Token: root.invite(nil)}), "outgoing")
		require.Empty(t, succeed(t, root.root, &api.ListHosts, &api.ListHostsRequest{}).Hosts)
	})
}
