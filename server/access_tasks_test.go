package server_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/access/api"
	"nekoq/services/console"
	consoleapi "nekoq/services/console/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestUsersFollowAndCancelOnlyTheirOwnTasks(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		alice := n.aliceWith("allow read,write key/shop/*")
		start := func(authorization string) *console.TaskRequest {
			_, text := n.ask("DELETE", "/v1/warehouse/kv?prefix=shop/", "", "Authorization", authorization, "Prefer", "respond-async")
			var started struct{ Task string }
			require.NoError(t, json.Unmarshal([]byte(text), &started))
			require.NotEmpty(t, started.Task, text)
			return &console.TaskRequest{ID: started.Task}
		}
		own, roots := start(basic("alice", "sesame")), start(basic("root", "secret"))

		wait.For(t, "her task has a result", func() bool { return call(n, alice, &consoleapi.GetTask, own).Result != nil })
		assert.Equal(t, own.ID, call(n, alice, &consoleapi.CancelTask, own).ID)
		_, list := n.ask("GET", "/v1/system/tasks", "", "Authorization", basic("alice", "sesame"))
		assert.Contains(t, list, own.ID)
		assert.NotContains(t, list, roots.ID)
		assert.Contains(t, list, `"filtered":true`)

		assert.Equal(t, errs.Forbidden, errorCodeOf(n, alice, &consoleapi.GetTask, roots))
		assert.Equal(t, errs.Forbidden, errorCodeOf(n, alice, &consoleapi.CancelTask, roots))

		// A token with rules has only the tasks that it has started.
		token := asRoot(n, &api.CreateToken, &api.CreateTokenRequest{Rules: []string{"allow write key/shop/*"}}).Text
		script, scripts := n.as(token), start("Bearer "+token)
		assert.Equal(t, scripts.ID, call(n, script, &consoleapi.GetTask, scripts).ID)
		assert.Equal(t, errs.Forbidden, errorCodeOf(n, script, &consoleapi.GetTask, roots))
		assert.Equal(t, errs.Forbidden, errorCodeOf(n, script, &consoleapi.CancelTask, roots))
	})
}
