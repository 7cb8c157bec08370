package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	jobs "nekoq/scheduling/api"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	areas "nekoq/warehouse/areas/api"
	config "nekoq/warehouse/config/api"
)

// If a request does not name an area, it is authorized against the area that it resolves to: that of a
// run given by ID, or the one that a client's labels select.
func TestPermissionsApplyToTheResolvedArea(t *testing.T) {
	n := newDenyNode(t)
	for _, area := range []string{"ours", "theirs"} {
		call(n, n.root, &areas.Create, &areas.CreateRequest{Name: area})
	}
	password := "sesame"
	call(n, n.root, &api.SetRole, &api.SetRoleRequest{Role: "ours", Rules: []string{"allow * job/ours/*", "allow write key/ours/*", "allow read config/default/g/*", "deny * config/theirs/*"}})
	call(n, n.root, &api.SetUser, &api.SetUserRequest{User: "ann", Password: &password, Roles: &[]string{"ours"}})
	ann := n.as(basic("ann", password))

	_, err := ann.KV().Put(t.Context(), "ours/a", []byte("v")) // for which the client opens a session
	require.NoError(t, err)
	for area, refused := range map[string]bool{"ours": false, "theirs": true} {
		call(n, n.root, &jobs.SetJob, &jobs.SetJobRequest{Area: area, Job: "j", JobSpec: jobs.JobSpec{Target: jobs.Target{Worker: &jobs.WorkerTarget{Queue: "w"}}}})
		run := call(n, n.root, &jobs.RunJob, &jobs.RunJobRequest{Area: area, Job: "j"})
		_, err := client.Call(t.Context(), ann, &jobs.GetRun, &jobs.RunRequest{Run: run.ID})
		require.Equal(t, refused, errs.Has(err, errs.Forbidden), "%s: %v", area, err)
		_, err = client.Call(t.Context(), ann, &jobs.KillRun, &jobs.KillRequest{Run: run.ID})
		require.Equal(t, refused, errs.Has(err, errs.Forbidden), "%s: %v", area, err)
	}

	call(n, n.root, &config.PutScope, &config.Scope{Name: "prod", Area: "theirs", Rule: config.Rule{Labels: map[string][]string{"env": {"prod"}}}})
	for env, refused := range map[string]bool{"test": false, "prod": true} {
		_, err := client.Call(t.Context(), ann, &config.GetEffective, &config.EffectiveRequest{Group: "g", Labels: map[string]string{"env": env}})
		require.Equal(t, refused, errs.Has(err, errs.Forbidden), "%s: %v", env, err)
	}
}
