package server_test

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/internal/backup/recovery"
	"nekoq/services/backup/api"
	"nekoq/services/operation"
	"nekoq/services/owner"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// startWithOwners returns a secure cluster with a continuous backup, and a way to send it requests.
func startWithOwners(t *testing.T) (*uploading, *ownerSite) {
	u := startUploading(t, 1)
	return u, &ownerSite{t: t, app: u.first.App, hook: "http://127.0.0.1:1"}
}

func TestGoingBackListsTheWorkThatItBlocks(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u, s := startWithOwners(t)
		root := u.cluster.Token
		newToken := func(user string) (token struct{ ID, Token string }) {
			s.do(root, "PUT /v1/auth/users/"+user+` {"roles": ["root"]}`)
			require.NoError(t, json.Unmarshal([]byte(s.do(root, `POST /v1/auth/tokens {"user": "`+user+`"}`)), &token))
			return token
		}
		leaked, leaver := newToken("deploy"), newToken("leaver")

		s.do(root, "PUT /v1/mq/topics/out {}")
		s.do(root, "PUT /v1/mq/queues/in {}")
		s.do(root, "PUT /v1/scheduling/jobs/unaffected {"+hookTarget+"}")
		s.do(leaked.Token, setHTTPJob)
		s.do(leaked.Token, `PUT /v1/pipelines/work {"source": {"queue": "in"}, "sink": {"topic": "out"}}`)
		s.do(leaked.Token, `PUT /v1/hosts/apps/work {"command": ["/bin/work"]}`)
		s.do(leaver.Token, `PUT /v1/scheduling/alarms/work {"topic": "out"}`)
		s.do(leaver.Token, setWebhook)
		s.do(leaver.Token, `PUT /v1/alerts/rules/work {"on": "backlog", "target": "in", "topic": "out"}`)
		_, moment := u.putUploaded("before")

		s.do(root, "DELETE /v1/auth/tokens/"+leaked.ID)
		s.do(root, `PUT /v1/auth/users/leaver {"disabled": true}`)
		u.putUploaded("after")

		restored, err := u.restore(recovery.Moment{At: moment})
		require.NoError(t, err)
		token, user := "token "+leaked.ID+" of deploy", "user leaver"
		require.Equal(t, []api.Withdrawal{{Subject: user, Effect: "stays disabled"}, {Subject: token, Effect: "stays revoked"}}, restored.Withdrawn)
		require.ElementsMatch(t, []api.BlockedWork{
			{Subject: "job default/work", Cause: token},
			{Subject: "pipeline work", Cause: token},
			{Subject: "app default/work", Cause: token},
			{Subject: "job alert work", Cause: user},
			{Subject: "webhook in", Cause: user},
			{Subject: "alert work", Cause: user},
		}, restored.Blocked)

		// The copy agrees, and so does a copy of its own backup.
		dir := restored.Dir
		for range 2 {
			u.withCopy(dir, func(c *client.Client) {
				var blocked []string
				for _, notice := range call(t, c, &peerapi.GetAttention, &peerapi.NodeRequest{}).Notices {
					if notice.Code == owner.Code {
						blocked = append(blocked, notice.Subject)
					}
				}

				// A pipeline gets its notice only once the hold has ended.
				require.ElementsMatch(t, []string{"job default/work", "app default/work", "job alert work", "webhook in", "alert work"}, blocked)

				dir = t.TempDir()
				_, err := u.tool().RestoreFile(t.Context(), bytes.NewReader(takeBackup(t, c)), dir, recovery.Options{Hold: true, Keys: u.repo.Keys})
				require.NoError(t, err)
			})
		}
	})
}

func TestGoingBackKeepsNoRetiredCA(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u, _ := startWithOwners(t)
		restoreWithCA := func(at time.Time) *api.Restored {
			options := recovery.Options{KeepCA: true, Keys: u.repo.Keys}
			restored, err := u.tool().RestoreURL(t.Context(), u.repo, recovery.Moment{At: at}, t.TempDir(), options)
			require.NoError(t, err)
			return restored
		}

		_, before := u.putUploaded("before")
		call(t, u.c, &peerapi.ChangeSecurity, &peerapi.SecurityRequest{Change: "authority", KeepOld: operation.Duration(time.Minute)})
		_, during := u.putUploaded("during")
		restored := restoreWithCA(before)
		require.True(t, restored.KeptCA)
		require.Contains(t, strings.Join(restored.Warnings, "\n"), "ca rotate")

		time.Sleep(3 * time.Minute)
		restored = restoreWithCA(before)
		require.False(t, restored.KeptCA)
		require.Equal(t, "the CA", restored.Withdrawn[0].Subject)

		restored = restoreWithCA(during)
		require.True(t, restored.KeptCA)
		require.Equal(t, "the former CA", restored.Withdrawn[0].Subject)
	})
}

func TestACopyOfAFileIsHeld(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		original, dir := nodes.Local(t), t.TempDir()
		addTickingJob(t, original.App)
		_, err := restoreBackup(t, takeBackup(t, original.Client()), dir)
		require.NoError(t, err)
		original.Stop()

		n := nodes.Local(t, func(cfg *configs.Config) { cfg.Node.DataDir = dir })
		time.Sleep(5 * time.Second)
		require.Zero(t, countTicks(t, n.App))

		require.True(t, call(t, n.Client(), &peerapi.Resume, &operation.Empty{}).WasHeld)
		time.Sleep(5 * time.Second)
		require.Positive(t, countTicks(t, n.App))
	})
}
