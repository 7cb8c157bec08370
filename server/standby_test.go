package server_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/recovery"
	"nekoq/server"
	"nekoq/services/backup/api"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/seal"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

type standby struct {
	*uploading
	dataDir string
	keyFile atomic.Pointer[seal.Keyring]
	stop    func()
}

func (u *uploading) startStandby() *standby {
	s := &standby{uploading: u, dataDir: u.t.TempDir()}
	s.keyFile.Store(u.keys())
	s.start()
	return s
}

func (s *standby) start() {
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		assert.NoError(s.t, s.tool().Follow(ctx, s.dataDir, s.url(), "", func() (*seal.Keyring, error) { return s.keyFile.Load(), nil }))
	})
	s.stop = func() { cancel(); wg.Wait() }
	s.t.Cleanup(s.stop)
}

func (s *standby) read() *recovery.Standby {
	status, err := recovery.ReadStandby(s.dataDir)
	require.NoError(s.t, err)
	return status
}

// requireFollows checks that a write arrives within three seconds.
func (s *standby) requireFollows(value string) {
	s.t.Helper()
	revision, _ := s.put(value)
	time.Sleep(3 * time.Second)
	require.GreaterOrEqual(s.t, s.read().Revision, revision, s.warned())
	require.NoError(s.t, s.read().Check())
}

// promote returns the losses as an error, unless it accepts them.
func (s *standby) promote(accept bool) (*recovery.Standby, error) {
	return s.tool().Promote(s.t.Context(), s.dataDir, nil, func(losses []string) error {
		if accept {
			return nil
		}
		return errors.New(strings.Join(losses, "\n"))
	})
}

func (u *uploading) handover(req api.HandoverRequest) error {
	_, err := client.Call(u.t.Context(), u.c, &api.Handover, &req)
	return err
}

func (u *uploading) requireRejects(reason string) {
	u.t.Helper()
	_, err := u.c.KV().Put(u.t.Context(), "k", []byte("rejected"))
	require.ErrorContains(u.t, err, reason)
}

func TestAHandoverLosesNothing(t *testing.T) {
	for _, size := range []int{0, 3} {
		virtual.Run(t, fmt.Sprint(size, " nodes"), func(t *testing.T) {
			u := startUploading(t, size)
			s, second := u.startStandby(), u.startStandby()

			// A standby that has seen a handover also sees that it was undone.
			require.NoError(t, u.handover(api.HandoverRequest{}))
			time.Sleep(3 * time.Second)
			require.True(t, s.read().HandedOver)
			require.NoError(t, u.handover(api.HandoverRequest{Undo: true}))
			_, err := s.promote(false)
			require.ErrorContains(t, err, "There was no handover")

			time.Sleep(6 * time.Second)
			last, _ := u.put("last")
			require.NoError(t, u.handover(api.HandoverRequest{}))
			for range 2 {
				status, err := s.promote(false)
				require.NoError(t, err)
				require.False(t, status.Promoted.Held)
				require.Equal(t, size > 0, status.Promoted.KeptCA)
				require.Less(t, status.Promoted.Revision, last+100)
			}
			require.Equal(t, "last", u.valueIn(s.dataDir))

			require.ErrorContains(t, u.handover(api.HandoverRequest{Undo: true, Force: true}), "already promoted")
			u.first.Stop()
			u.first.Start()
			u.requireRejects("handed over")
			_, err = second.promote(false)
			require.ErrorContains(t, err, "Another standby was already promoted")
		})
	}
}

func TestAMoveDoesNotDependOnDamagedObjects(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		older := u.newest("base")
		call(t, u.c, &api.Upload, &api.SaveRequest{})
		u.putUploaded("kept")
		require.NoError(t, errors.Join(os.Truncate(u.newest("log"), 300), os.Truncate(u.newest("base"), 300)))
		s := u.startStandby()
		time.Sleep(3 * time.Second)
		require.Equal(t, "base/"+filepath.Base(older), s.read().Base)

		require.NoError(t, u.handover(api.HandoverRequest{}))
		_, err := s.promote(false)
		require.NoError(t, err)
		require.Equal(t, "kept", u.valueIn(s.dataDir))
	})
}

func TestAHandoverNeedsItsStore(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		s := u.startStandby()
		end := u.outage()
		require.ErrorContains(t, u.handover(api.HandoverRequest{}), u.dir)
		u.put("still served")
		end()

		require.NoError(t, u.handover(api.HandoverRequest{}))
		wait.For(t, "the standby has the handover", func() bool { return s.read().LosesNothing })
		u.outage()
		require.ErrorContains(t, u.handover(api.HandoverRequest{Undo: true}), u.dir)
		require.NoError(t, u.handover(api.HandoverRequest{Undo: true, Force: true}))
		u.put("served again")

		_, err := s.promote(false)
		require.ErrorContains(t, err, "stop it yourself")
		_, err = s.promote(true)
		require.NoError(t, err)
		require.Equal(t, "still served", u.valueIn(s.dataDir))
	})
}

func TestAPromotionStopsTheOldSite(t *testing.T) {
	for _, down := range []bool{true, false} {
		virtual.Run(t, fmt.Sprint("down=", down), func(t *testing.T) {
			u := startUploading(t, 1)
			s := u.startStandby()
			s.requireFollows("kept")
			cfg := nodes.Config(t)
			cfg.Node.ID, cfg.Node.DataDir = "early", s.dataDir
			require.ErrorContains(t, nodes.New(t, cfg, server.Deps{}).TryStart(), "contains a standby")
			if down {
				u.first.Stop()
			}

			_, err := u.tool().Promote(t.Context(), s.dataDir, seal.NewKeyring(seal.NewKey()), nil)
			require.ErrorContains(t, err, "of another cluster")
			status, err := s.promote(true)
			require.NoError(t, err)
			require.True(t, status.Promoted.Held)
			require.Greater(t, status.Promoted.Revision, status.Revision+1e9)
			if down {
				u.first.Start()
			} else {
				time.Sleep(6 * time.Second)
			}
			u.requireRejects("replaced by its standby")
			require.Equal(t, "kept", u.valueIn(s.dataDir))
		})
	}
}

func TestAStandbyReportsWhatStopsItAndRecovers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1, smallLog, func(cfg *configs.Config) { cfg.Backup.BytesPerSecond = 0 })
		s := u.startStandby()
		s.requireFollows("first")

		call(t, u.c, &peerapi.ChangeSecurity, &peerapi.SecurityRequest{Change: "key"})
		wait.For(t, "the new key is missed", func() bool { return strings.Contains(s.read().Error, "which the key file lacks") })
		u.repo.Keys = u.keys()
		s.keyFile.Store(u.keys())
		s.requireFollows("rotated")

		s.stop()
		require.ErrorContains(t, s.read().Check(), "no process follows")
		u.putUploaded("altered")
		u.rewriteNewest(func(c *backuprepo.Content) { c.Entries = nil })
		s.start()
		wait.For(t, "the hash differs", func() bool { return strings.Contains(s.read().Error, "hash") })
		call(t, u.c, &api.Upload, &api.SaveRequest{})
		s.requireFollows("reloaded")

		u.makeGap()
		time.Sleep(3 * time.Second)
		s.requireFollows("healed")
		require.Contains(t, u.warned(), "were never uploaded")

		u.first.Stop()
		time.Sleep(125 * time.Second)
		require.ErrorContains(t, s.read().Check(), "have stopped")
	})
}
