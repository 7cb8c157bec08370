package server_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/server"
	"nekoq/services/access"
	"nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/clock"
)

// BenchmarkRequests compares requests of one caller with identities off and on.
func BenchmarkRequests(b *testing.B) {
	a := startInProcess(b, server.Deps{})
	run := func(name string, c *client.Client) {
		_, err := c.KV().Put(b.Context(), "shop/a", []byte("v"))
		require.NoError(b, err)
		b.Run("get/"+name, func(b *testing.B) {
			for b.Loop() {
				if _, err := c.KV().Get(b.Context(), "shop/a"); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run("put/"+name, func(b *testing.B) {
			for b.Loop() {
				if _, err := c.KV().Put(b.Context(), "shop/a", []byte("v")); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	run("off", dial(b, a, ""))

	_, err := client.Call(b.Context(), dial(b, a, ""), &api.Enable, &api.EnableRequest{Password: "secret"})
	require.NoError(b, err)
	root := dial(b, a, basic("root", "secret"))
	rules := []string{"deny * key/shop/secret/*"}
	for i := range 10 {
		rules = append(rules, fmt.Sprintf("allow read,write key/team%d/*", i))
	}
	_, err = client.Call(b.Context(), root, &api.SetRole, &api.SetRoleRequest{Role: "shop", Rules: append(rules, "allow read,write key/shop/*")})
	require.NoError(b, err)
	password := "sesame"
	_, err = client.Call(b.Context(), root, &api.SetUser, &api.SetUserRequest{User: "alice", Password: &password, Roles: &[]string{"shop"}})
	require.NoError(b, err)
	run("on", dial(b, a, basic("alice", password)))
}

// BenchmarkReauthorizeWatches rechecks the permissions of 10,000 watches of 1,000 users, as happens after
// each change of users or roles.
func BenchmarkReauthorizeWatches(b *testing.B) {
	a := startInProcess(b, server.Deps{})
	_, err := client.Call(b.Context(), dial(b, a, ""), &api.Enable, &api.EnableRequest{Password: "secret"})
	require.NoError(b, err)
	root := dial(b, a, basic("root", "secret"))
	stepped := steppedClock{clock.System(), make(chan struct{}), make(chan time.Time)}
	s := access.New(access.DefaultConfig(), stepped, nil)
	s.Attach(a.Replica())
	for i := range 1000 {
		name := fmt.Sprintf("u%d", i)
		_, err := client.Call(b.Context(), root, &api.SetRole, &api.SetRoleRequest{Role: name, Rules: []string{"allow read,write key/" + name + "/*", "deny read key/" + name + "/secret/*", "allow read service"}})
		require.NoError(b, err)
		_, err = client.Call(b.Context(), root, &api.SetUser, &api.SetUserRequest{User: name, Roles: &[]string{name}})
		require.NoError(b, err)
		ctx := auth.NewContext(b.Context(), auth.Principal{Name: name, Door: "native", Addr: "10.0.0.1:5", Shown: auth.Shown{Revision: 1 << 40}})
		for k := range 10 {
			followed, stop := s.Follow(ctx, []auth.Demand{{Action: auth.Watch, Resource: auth.Resource{Service: "warehouse", Kind: "kv", Name: fmt.Sprintf("%s/a%d", name, k)}}})
			defer stop()
			defer func() { require.NoError(b, followed.Err()) }()
		}
	}

	go s.Run(b.Context())
	<-stepped.idle
	b.ReportAllocs()
	for b.Loop() {
		b.StopTimer()
		call(b, root, &api.SetRole, &api.SetRoleRequest{Role: "other"})
		call(b, root, &api.DeleteRole, &api.RoleRequest{Role: "other"})
		b.StartTimer()
		stepped.step()
	}
}
