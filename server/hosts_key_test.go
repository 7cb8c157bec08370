package server_test

import (
	"crypto/sha256"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/hosts"
	"nekoq/hosts/api"
	"nekoq/server"
	"nekoq/services/access"
	"nekoq/services/errs"
)

// hostKeyOperations are all operations that do not reject the key of a host. Beyond them, it may
// download the packages of its apps, and register, report on and deregister its own instances.
var hostKeyOperations = []string{
	// An agent works with these.
	"hosts.agent_watch", "hosts.agent_heartbeat", "hosts.agent_result", "apps.agent_report", "apps.agent_log", "apps.agent_token",
	"hosts.agent_confirm", "apps.agent_confirm", "apps.agent_hook",
	"system.hello", "system.session_open", "system.session_close",

	// Its apps lend it these.
	"naming.query", "naming.query_many", "naming.watch", "naming.history", "traces.export",

	// These find only the caller's own clients, tokens, invitations, virtual hosts and tasks.
	"naming.heartbeat", "naming.client_deregister", "auth.token_delete", "auth.token_revoke", "hosts.invite_list", "mq.vhost_list",
	"system.task", "system.task_cancel", "system.tasks",

	// These authorize each item.
	"system.apply", "system.export", "system.set_list", "system.set_forget",

	// Any caller may use these.
	"system.ping", "hosts.agent_endpoints", "hosts.agent_enrol",
	"auth.self", "auth.can", "auth.rules_explain", "auth.logout", "auth.public_keys", "auth.oidc", "auth.oidc_callback", "auth.device", "auth.device_session",
}

// The host runs the app that the requests name, which registers and uses the service that they name.
// The host, instance and command that they name are not its own.
func TestHostKeyOnEveryOperation(t *testing.T) {
	n := newPermissionNode(t)
	n.createFixtures(t)
	addUser(t, n.app, "host:web1", "sesame", "root") // a user of the same name lends it nothing

	key := api.HostKey{Host: "web1", Hardware: "hardware", Secret: "secret"}
	hash := sha256.Sum256([]byte(key.Secret))
	invite := asNode(t, n, &api.CreateInvite, &api.InviteRequest{Area: "a", Uses: 2, Addresses: []string{"127.0.0.1:1"}})
	asNode(t, n, &api.Enrol, &api.EnrolRequest{HostRequest: api.HostRequest{Host: key.Host}, Token: invite.Token, KeyHash: hash[:], Hardware: key.Hardware})
	spec := api.AppSpec{Command: []string{"/bin/a"}, Service: &api.ServiceSpec{}, Uses: []string{"a"}}
	asNode(t, n, &api.ApplyApp, &api.ApplyAppRequest{AppRef: api.AppRef{Area: "a", Name: "a"}, AppSpec: spec})
	command := asNode(t, n, &api.Dispatch, &api.DispatchRequest{Selector: api.Selector{All: true}, Message: api.Message{Command: "a"}})

	host, err := server.Find[*hosts.Service](n.app).Authenticate(t.Context(), key, "127.0.0.1:1")
	require.NoError(t, err)
	host.Door = "native"

	for _, name := range slices.Sorted(maps.Keys(n.operations)) {
		q := n.request(t, documented{operation: name})
		if id := fieldNamed(reflect.ValueOf(q).Elem(), "command"); id.Kind() == reflect.Uint64 {
			id.SetUint(command.ID)
		}
		if r, ok := q.(*api.DeleteInviteRequest); ok {
			r.Invite = invite.ID
		}

		code := n.send(t, host, n.operations[name], q)
		rejected := code == errs.Forbidden || code == errs.Unauthenticated
		assert.Equal(t, !slices.Contains(hostKeyOperations, name), rejected, "%s returned %q", name, code)
	}

	// REST, Consul and the other listeners identify their callers here, and so accept no host key.
	for _, credentials := range []string{key.Token(), "Bearer " + key.Token()} {
		_, err = server.Find[*access.Service](n.app).Identify(t.Context(), credentials, "127.0.0.1:1")
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
	}
}
