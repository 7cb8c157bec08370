package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/manifest/api"
	mqapi "nekoq/mq/api"
	jobsapi "nekoq/scheduling/api"
	"nekoq/server"
	accessapi "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

// manifestsOf adds a user, and applies as that user.
func manifestsOf(t *testing.T, a *server.App, user string, roles ...string) manifests {
	addUser(t, a, user, "secret", roles...)
	return manifests{t, dial(t, a, basic(user, "secret"))}
}

// sets returns a line for each item of each set.
func (m manifests) sets(req api.ListManifestSetsRequest) (lines []string) {
	m.t.Helper()
	for _, set := range call(m.t, m.Client, &api.ListSets, &req).Sets {
		for _, item := range set.Items {
			lines = append(lines, fmt.Sprintf("%s by %s: %s %s", set.Name, set.User, item.ID(), item.State))
		}
	}
	return lines
}

// kept returns a line for each thing that stays.
func (m manifests) kept(text string, options applyOptions) string {
	m.t.Helper()
	applied, err := m.try(text, options)
	require.NoError(m.t, err)

	var lines []string
	for _, kept := range applied.Kept {
		lines = append(lines, kept.ID()+": "+kept.Reason)
	}
	return strings.Join(lines, "\n")
}

func TestTwoFilesOfOnePathDoNotPruneEachOther(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		enableAuth(t, a)
		billing, search := manifestsOf(t, a, "billing", "root"), manifestsOf(t, a, "search", "root")
		derived := applyOptions{Source: "/workspace/nekoq.yaml"}
		prune := applyOptions{Source: derived.Source, Prune: true}
		file := func(queues ...string) string {
			return "{set: nekoq, queues: [{name: " + strings.Join(queues, "}, {name: ") + "}]}"
		}

		billing.apply(file("shared", "invoices", "old"), derived)
		search.rejects(file("shared", "index"), prune, "it was applied by billing")

		// One user for both, as a CI system may have.
		const differs = "has little in common with this one"
		billing.rejects(file("index"), prune, differs)
		billing.rejects(file("shared", "index"), prune, differs)
		billing.apply(file("shared", "index"), derived)
		billing.rejects(file("shared", "index"), prune, differs)
		billing.rejects(file("shared", "invoices", "old"), prune, `queues "index"`)

		// The two files become one, which then loses and renames items.
		billing.apply(file("index", "shared", "invoices", "old"), derived)
		assert.Equal(t, []string{"created queues/new", "deleted queues/index"}, billing.apply(file("shared", "invoices", "old", "new"), prune))
		assert.Len(t, billing.apply(file("shared"), prune), 3)

		// Repositories tell files apart however alike they are, and vouch for a file that has changed much.
		inRepository := func(name string) applyOptions {
			return applyOptions{Source: derived.Source, Repository: name, Prune: true}
		}
		billing.apply(file("shared", "x", "y", "invoices"), inRepository("shop/billing"))
		billing.rejects(file("shared", "x", "y", "index"), inRepository("shop/search"), "from the repository shop/billing")
		assert.Len(t, billing.apply(file("z"), inRepository("shop/billing")), 5)

		// A name that was given says that it is one set.
		billing.apply("{set: named, queues: [{name: a}]}", applyOptions{})
		assert.Equal(t, []string{"created queues/b", "deleted queues/a"}, search.apply("{set: named, queues: [{name: b}]}", applyOptions{Prune: true}))
	})
}

func TestWhatStaysIsNamedUntilItIsSettled(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m, prune := newManifests(t), applyOptions{Prune: true}
		const both, one = "users: [{name: stayer}, {name: leaver}]", "users: [{name: stayer}]"
		m.apply("set: export\n"+both, applyOptions{})
		m.apply("set: access\n"+both, applyOptions{})

		const byExport = `users/leaver: the set "export" lists it too`
		for _, options := range []applyOptions{{Check: true}, prune, prune, {Prune: true, Check: true}} {
			assert.Contains(t, m.kept("set: access\n"+one, options), byExport)
		}
		assert.Contains(t, m.sets(api.ListManifestSetsRequest{Set: "access"}), "access by anonymous: users/leaver dropped")

		call(t, m.Client, &api.ForgetSet, &api.ForgetManifestSetRequest{Set: "export"})
		assert.Contains(t, m.kept("set: access\n"+one, applyOptions{Check: true}), "users/leaver: the manifest no longer lists it")
		assert.Equal(t, []string{"deleted users/leaver"}, m.apply("set: access\n"+one, prune))

		// An item that moves to another set is no longer named once that set is applied again.
		m.apply("set: other\n"+one, applyOptions{})
		assert.NotEmpty(t, m.kept("set: access", prune))
		m.apply("set: other\n"+one, applyOptions{})
		assert.Empty(t, m.kept("set: access", prune))
		assert.Equal(t, []string{"other by anonymous: users/stayer listed"}, m.sets(api.ListManifestSetsRequest{}))
	})
}

func TestACheckNamesWhatAnItemHasBeyondItsFields(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		m.apply(`
set: s
areas: [{name: default, description: root}]
users: [{name: u, password: from-the-file, disabled: true}]
queues: [{name: q, groups: [a, b]}]`, applyOptions{})

		kept := m.kept("{set: s, users: [{name: u}], queues: [{name: q, groups: [a]}]}", applyOptions{Check: true, Prune: true})
		for _, want := range []string{"users/u: it stays disabled", "users/u: its password from an earlier manifest stays", `queues/q: its consumer group "b" stays`, "areas/default: it is built in"} {
			assert.Contains(t, kept, want)
		}
	})
}

func TestAChangeNamesTheOtherSetsOfItsItem(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		m.apply("{set: a, queues: [{name: q}]}", applyOptions{})
		for _, set := range []string{"set: b, ", ""} {
			applied, err := m.try("{"+set+"queues: [{name: q, ttl: 1h}]}", applyOptions{DryRun: true})
			require.NoError(t, err)
			assert.Equal(t, []string{"a"}, applied.Changes[0].OtherSets)
		}
	})
}

func TestSetsShowTheirLastApply(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		const text = "{set: a, topics: [{name: q}], queues: [{name: q}, {name: q2}]}"
		appliedAt := func() time.Time {
			return call(t, m.Client, &api.ListSets, &api.ListManifestSetsRequest{}).Sets[0].Applied
		}
		m.apply(text, applyOptions{})
		assert.WithinDuration(t, time.Now(), appliedAt(), time.Second)

		time.Sleep(time.Minute)
		changed := strings.Replace(text, "name: q2", "name: q2, ttl: 1h", 1)
		m.apply(changed, applyOptions{DryRun: true})
		assert.WithinDuration(t, time.Now().Add(-time.Minute), appliedAt(), time.Second)
		m.apply(changed, applyOptions{})
		assert.WithinDuration(t, time.Now(), appliedAt(), time.Second)

		call(t, m.Client, &mqapi.DeleteQueue, &mqapi.DeleteQueueRequest{Queue: "q2"})
		assert.Equal(t, []string{"a by anonymous: queues/q listed", "a by anonymous: queues/q2 missing"}, m.sets(api.ListManifestSetsRequest{List: "queues"}))
		assert.Equal(t, []string{"a by anonymous: queues/q listed"}, m.sets(api.ListManifestSetsRequest{List: "queues", Name: "q"}))

		m.apply("set: a", applyOptions{Prune: true})
		assert.Empty(t, m.sets(api.ListManifestSetsRequest{}))
	})
}

func TestSetsNeedThePermissionsOfTheirItems(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		enableAuth(t, a)
		root := manifests{t, dial(t, a, basic("root", "secret"))}
		call(t, root.Client, &accessapi.SetRole, &accessapi.SetRoleRequest{Role: "team", Rules: []string{"allow * queue/team-*", "allow read queue/public"}})
		root.apply("{set: own, queues: [{name: team-a}]}", applyOptions{})
		root.apply("{set: mixed, queues: [{name: team-a}, {name: private}]}", applyOptions{})
		root.apply("{set: hidden, queues: [{name: private}]}", applyOptions{})
		root.apply("{set: readable, queues: [{name: public}]}", applyOptions{})
		root.apply("{set: second, queues: [{name: public}]}", applyOptions{})
		root.apply("{set: gone, calendars: [{name: c, days: [sat]}]}", applyOptions{})
		call(t, root.Client, &jobsapi.DeleteCalendar, &jobsapi.CalendarRequest{Calendar: "c"})
		before := root.sets(api.ListManifestSetsRequest{})

		reader := manifestsOf(t, a, "reader", "system:reader")
		_, err := client.Call(t.Context(), reader.Client, &api.ForgetSet, &api.ForgetManifestSetRequest{Set: "gone"})
		require.Equal(t, errs.Forbidden, errs.CodeOf(err))
		reader.apply("set: gone", applyOptions{Prune: true})

		m := manifestsOf(t, a, "ann", "team")
		visible := strings.Join(m.sets(api.ListManifestSetsRequest{}), "\n")
		assert.Contains(t, visible, "mixed by root: queues/team-a listed")
		assert.NotContains(t, visible, "private")
		assert.NotContains(t, visible, "hidden")

		for _, set := range []string{"mixed", "hidden", "readable"} {
			_, err := client.Call(t.Context(), m.Client, &api.ForgetSet, &api.ForgetManifestSetRequest{Set: set})
			require.Equal(t, errs.Forbidden, errs.CodeOf(err), "%s: %v", set, err)
			assert.NotContains(t, err.Error(), "private")
		}
		m.apply("set: readable", applyOptions{Prune: true})
		m.apply("set: hidden", applyOptions{Prune: true})
		assert.Equal(t, before, root.sets(api.ListManifestSetsRequest{}))

		call(t, m.Client, &api.ForgetSet, &api.ForgetManifestSetRequest{Set: "own"})
		assert.Empty(t, root.sets(api.ListManifestSetsRequest{Set: "own"}))
		assert.Contains(t, root.export(), "team-a")
		call(t, manifestsOf(t, a, "operator", "system:operator").Client, &api.ForgetSet, &api.ForgetManifestSetRequest{Set: "gone"})
	})
}
