package server_test

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/internal/backup/recovery"
	numgen "nekoq/numgen/api"
	"nekoq/server"
	"nekoq/services/backup/api"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// uploading is a cluster or a LocalSwitch that backs up to a directory, in virtual time.
type uploading struct {
	t       *testing.T
	cluster *nodes.Cluster // nil for a LocalSwitch
	first   *nodes.Node
	c       *client.Client
	dir     string
	repo    *backuprepo.Repo

	mu       sync.Mutex
	warnings string
}

// startUploading starts a secure cluster, or with zero nodes a LocalSwitch, and waits for its first full backup.
func startUploading(t *testing.T, size int, changes ...func(*configs.Config)) *uploading {
	u := &uploading{t: t, dir: filepath.Join(t.TempDir(), "store")}
	changes = append(changes, func(cfg *configs.Config) { cfg.Backup.URL = u.url() })
	if size == 0 {
		u.first = nodes.Local(t, changes...)
		u.c = u.first.Client()
	} else {
		u.cluster = nodes.NewCluster(t, nodes.Options{Nodes: size, Secure: true, Setup: func(n *nodes.Node) {
			n.UseWallClock()
			for _, change := range changes {
				change(&n.Config)
			}
		}})
		u.first, u.c = u.cluster.Nodes[0], u.cluster.Client()
	}
	wait.For(t, "a full backup", func() bool { return u.status().LastFull != nil })

	store, err := objectstore.Open(u.url(), nil)
	require.NoError(t, err)
	u.repo, err = backuprepo.Find(t.Context(), store, "", u.keys())
	require.NoError(t, err)
	return u
}

func (u *uploading) url() string { return "file://" + u.dir }

func (u *uploading) keys() *seal.Keyring {
	keys, err := seal.Load(filepath.Join(u.first.Config.Node.DataDir, "secrets", seal.FileName))
	require.NoError(u.t, err)
	return keys
}

func (u *uploading) status() *api.Status { return call(u.t, u.c, &api.GetStatus, &api.ListRequest{}) }

func (u *uploading) tool() *recovery.Tool {
	return server.Recovery(io.Discard, nil, func(format string, args ...any) {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.warnings += fmt.Sprintf(format+"\n", args...)
	})
}

func (u *uploading) warned() string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.warnings
}

// put sets the key "k", and returns the store revision and a time between this write and any other.
func (u *uploading) put(value string) (revision uint64, at time.Time) {
	time.Sleep(5 * time.Millisecond)
	revision, err := u.c.Transact(u.t.Context(), u.c.KV().Txn().Then(client.OpPut("k", []byte(value))).Step())
	require.NoError(u.t, err)
	return revision, time.Now().Add(2 * time.Millisecond)
}

// putUploaded also waits for as long as a backup may lag.
func (u *uploading) putUploaded(value string) (revision uint64, at time.Time) {
	defer time.Sleep(2 * time.Second)
	return u.put(value)
}

func (u *uploading) restore(at recovery.Moment) (*api.Restored, error) {
	return u.tool().RestoreURL(u.t.Context(), u.repo, at, u.t.TempDir(), recovery.Options{Hold: true, Keys: u.repo.Keys})
}

// withCopy runs a restored directory as a LocalSwitch.
func (u *uploading) withCopy(dir string, fn func(*client.Client)) {
	n := nodes.Local(u.t, func(cfg *configs.Config) { cfg.Node.ID, cfg.Node.DataDir = "copy", dir })
	defer n.Stop()
	cfg := client.Config{Endpoints: []string{n.Config.Native.Listen}, NoDiscovery: true}
	if u.cluster != nil {
		cfg.Token = u.cluster.Token
	}
	c := nodes.Connect(u.t, cfg)
	defer c.Close()
	fn(c)
}

func (u *uploading) valueIn(dir string) (value string) {
	u.withCopy(dir, func(c *client.Client) {
		kv, err := c.KV().Get(u.t.Context(), "k")
		require.NoError(u.t, err)
		value = string(kv.Value)
	})
	return value
}

func (u *uploading) valueAt(at recovery.Moment) string {
	u.t.Helper()
	restored, err := u.restore(at)
	require.NoError(u.t, err)
	return u.valueIn(restored.Dir)
}

func (u *uploading) verify() (*api.Checked, error) {
	return u.tool().VerifyURL(u.t.Context(), u.repo, u.t.TempDir())
}

// objects returns the files below a directory of the cluster's objects, in order.
func (u *uploading) objects(dir string) (paths []string) {
	require.NoError(u.t, filepath.WalkDir(filepath.Join(u.dir, u.repo.Cluster, dir), func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

func (u *uploading) newest(dir string) string { return slices.Max(u.objects(dir)) }

// outage takes the store away, as if it were not mounted, until end is called.
func (u *uploading) outage() (end func()) {
	synctest.Wait()
	require.NoError(u.t, os.Rename(u.dir, u.dir+".away"))
	return func() {
		synctest.Wait()
		require.NoError(u.t, os.Rename(u.dir+".away", u.dir))
	}
}

func backupNotices(t *testing.T, c *client.Client) (codes []string) {
	for _, n := range call(t, c, &peerapi.GetAttention, &peerapi.NodeRequest{}).Notices {
		if strings.Contains(n.Code, "backup") {
			codes = append(codes, n.Code)
		}
	}
	return codes
}

func TestARestoreEndsAtTheChosenWrite(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		_, err := u.c.Numgen().Create(t.Context(), numgen.CreateRequest{Name: "orders", Kind: "sequence"})
		require.NoError(t, err)
		_, afterFirst := u.put("first secret value")
		second, _ := u.put("second")
		call(t, u.c, &api.Upload, &api.SaveRequest{})

		step := func(value string) client.Step { return u.c.KV().Txn().Then(client.OpPut("k", []byte(value))).Step() }
		lastStep, err := u.c.Transact(t.Context(), step("half"), step("whole"))
		require.NoError(t, err)
		ids, err := u.c.Numgen().IDs(t.Context(), "orders", 5000)
		require.NoError(t, err)
		last, _ := u.putUploaded("last")

		require.Equal(t, "last", u.valueAt(recovery.Moment{}))
		require.Equal(t, "first secret value", u.valueAt(recovery.Moment{At: afterFirst}))
		require.Equal(t, "first secret value", u.valueAt(recovery.Moment{BeforeRevision: second}))
		require.Equal(t, "second", u.valueAt(recovery.Moment{BeforeRevision: lastStep}), "a transaction goes as a whole")

		// Each restore resumes above the one before, even if it goes further back, and above all IDs.
		resumed := last
		for _, at := range []recovery.Moment{{}, {At: afterFirst}, {}} {
			time.Sleep(time.Second)
			restored, err := u.restore(at)
			require.NoError(t, err)
			require.Greater(t, restored.Revision, resumed+100_000)
			resumed = restored.Revision
			u.withCopy(restored.Dir, func(c *client.Client) {
				next, err := c.Numgen().IDs(t.Context(), "orders", 1)
				require.NoError(t, err)
				require.Greater(t, sortable(next[0]), sortable(ids[len(ids)-1]))
			})
		}

		for _, at := range []recovery.Moment{{At: time.Now().Add(time.Hour)}, {At: afterFirst.Add(-time.Hour)}, {BeforeRevision: last + 1000}} {
			_, err := u.restore(at)
			require.ErrorContains(t, err, "the last moment that can be restored is")
		}
		for _, path := range u.objects("") {
			stored, err := os.ReadFile(path)
			require.NoError(t, err)
			require.True(t, bytes.HasPrefix(stored, []byte("age-encryption.org/v1\n")))
			require.NotRegexp(t, "secret value|NQBACKUP", string(stored))
		}
	})
}

func TestARestoreOmitsLaterWritesWhicheverSegmentHasThem(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		u.putUploaded("earlier")
		_, afterFirst := u.put("first")
		u.putUploaded("second")
		path := u.newest("log")
		u.first.Stop()

		var both backuprepo.Segment
		_, err := u.repo.Scan(t.Context(), func(s backuprepo.Segment) {
			if strings.HasSuffix(path, s.Name()) {
				both = s
			}
		})
		require.NoError(t, err)
		content, err := u.repo.GetSegment(t.Context(), both)
		require.NoError(t, err)

		// The leader read its clock before both writes, and the log after them.
		heartbeat := backuprepo.Segment{First: both.Last + 1, Last: both.Last, Time: both.Time}
		both.Time = afterFirst.Add(-5 * time.Millisecond)
		require.NoError(t, os.Remove(path))
		require.NoError(t, u.repo.PutSegment(t.Context(), both, &content))
		require.NoError(t, u.repo.PutSegment(t.Context(), heartbeat, &backuprepo.Content{}))

		require.Equal(t, "first", u.valueAt(recovery.Moment{At: afterFirst}))
	})
}

func TestAnUnusableObjectIsNamedWithTheLastGoodMoment(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		u.putUploaded("good")
		u.putUploaded("lost")
		victim := u.newest("log")
		u.putUploaded("later")
		next := u.newest("log")
		u.first.Stop()
		intact, err := os.ReadFile(victim)
		require.NoError(t, err)
		other, err := os.ReadFile(next)
		require.NoError(t, err)

		flipped := slices.Clone(intact)
		flipped[len(flipped)-20] ^= 1
		for name, content := range map[string][]byte{
			"missing": nil, "flipped": flipped, "truncated": intact[:len(intact)-1], "empty": {}, "reordered": other, "foreign": []byte("hello\n"),
		} {
			named := victim
			require.NoError(t, os.WriteFile(victim, content, 0o600))
			if content == nil {
				named = next
				require.NoError(t, os.Remove(victim))
			}
			_, err := u.verify()
			require.ErrorContains(t, err, filepath.Base(named), name)
			_, err = u.restore(recovery.Moment{})
			require.ErrorContains(t, err, filepath.Base(named), name)

			at, err := time.Parse(time.RFC3339, regexp.MustCompile(`restored is (\S+Z)`).FindStringSubmatch(err.Error())[1])
			require.NoError(t, err)
			require.Equal(t, "good", u.valueAt(recovery.Moment{At: at}), name)
		}

		require.NoError(t, os.WriteFile(victim, intact, 0o600))
		_, err = u.verify()
		require.NoError(t, err)
		u.repo.Keys = seal.NewKeyring(seal.NewKey())
		_, err = u.restore(recovery.Moment{})
		require.ErrorContains(t, err, "encrypted with cluster key "+u.keys().Keys()[0].ID())
	})
}

func TestARestoreNeedsTheLogButNoHeartbeat(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		u.putUploaded("a")
		last := u.status().UploadedIndex
		heartbeat := backuprepo.Segment{First: last + 1, Last: last, Time: time.Now()}.Name()
		_, at := u.putUploaded("b")
		u.first.Stop()

		require.NoError(t, os.WriteFile(filepath.Join(u.dir, u.repo.Path(heartbeat)), []byte("damaged"), 0o600))
		require.Equal(t, "b", u.valueAt(recovery.Moment{}))
		_, err := u.verify()
		require.ErrorContains(t, err, heartbeat)

		require.NoError(t, os.RemoveAll(filepath.Join(u.dir, u.repo.Path("log"))))
		_, err = u.verify()
		require.ErrorContains(t, err, "are missing from entry")
		for _, moment := range []recovery.Moment{{}, {At: at}, {BeforeRevision: 9999}} {
			_, err = u.restore(moment)
			require.ErrorContains(t, err, "are missing from entry")
		}
	})
}

func TestARestoreOwnsItsDirectoryAndCanBeRepeated(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		file, dir := takeBackup(t, nodes.Local(t).Client()), t.TempDir()
		var second error
		tool := server.Recovery(io.Discard, func(int64, int64) { _, second = restoreBackup(t, file, dir) }, nil)
		_, err := tool.RestoreFile(t.Context(), bytes.NewReader(file), dir, recovery.Options{Hold: true})
		require.NoError(t, err)
		require.ErrorContains(t, second, "another process is already working")

		// As if it had been killed while it moved its files into place.
		require.NoError(t, os.Mkdir(filepath.Join(dir, recovery.Unfinished), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, recovery.Unfinished, "moved"), []byte("nats\nstate.db"), 0o600))
		_, err = restoreBackup(t, file, dir)
		require.NoError(t, err)
		require.Equal(t, []string{"state.db"}, fileNames(t, dir))
	})
}

// rewriteNewest changes the content of the newest segment, as only a holder of the key can.
func (u *uploading) rewriteNewest(change func(*backuprepo.Content)) {
	var newest backuprepo.Segment
	_, err := u.repo.Scan(u.t.Context(), func(s backuprepo.Segment) { newest = s })
	require.NoError(u.t, err)
	content, err := u.repo.GetSegment(u.t.Context(), newest)
	require.NoError(u.t, err)
	change(&content)
	require.NoError(u.t, u.repo.PutSegment(u.t.Context(), newest, &content))
}

func TestAReplayChecksTheHashAndTheVersion(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		u.putUploaded("a")
		u.rewriteNewest(func(c *backuprepo.Content) { c.Entries = nil })
		_, err := u.restore(recovery.Moment{})
		require.ErrorContains(t, err, "but the cluster had")

		u.rewriteNewest(func(c *backuprepo.Content) { c.ClusterVersion = state.MaxClusterVersion + 1 })
		_, err = u.restore(recovery.Moment{})
		require.ErrorContains(t, err, "use a newer one")
	})
}

func TestAnOlderFullBackupReplacesAnUnusableOne(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		u.put("a")
		name := call(t, u.c, &api.Upload, &api.SaveRequest{}).Name
		u.putUploaded("b")

		for _, spoil := range []func(string) error{func(path string) error { return os.Truncate(path, 500) }, os.Remove} {
			u.warnings = ""
			require.NoError(t, spoil(filepath.Join(u.dir, name)))
			require.Equal(t, "b", u.valueAt(recovery.Moment{}))
			require.Contains(t, u.warned(), name)
			_, err := u.verify()
			require.ErrorContains(t, err, name)
		}
	})
}

func smallLog(cfg *configs.Config) {
	raft := &cfg.Cluster.Raft
	raft.SnapshotLogBytes, raft.TrailingLogBytes, raft.CacheBytes = 1<<20, 0, 1<<20
}

// flood writes more than smallLog keeps, and more than one segment holds.
func (u *uploading) flood() {
	for range 12 {
		u.put(strings.Repeat("x", 512<<10))
		time.Sleep(200 * time.Millisecond)
	}
}

func TestAnOutageOfTheStoreIsReportedAndLosesNothing(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 3, smallLog)
		end := u.outage()
		_, during := u.put("during")
		u.flood()
		time.Sleep(40 * time.Second)

		// The next leader has kept the log, and knows for how long the backup has lagged.
		u.cluster.Leader().Stop()
		time.Sleep(25 * time.Second)
		require.Contains(t, backupNotices(t, u.c), "backup_lagging")
		require.Contains(t, u.status().Error, u.dir)

		end()
		u.putUploaded("after")
		require.Equal(t, "during", u.valueAt(recovery.Moment{At: during}))
		require.Equal(t, "after", u.valueAt(recovery.Moment{}))
		wait.For(t, "no notice", func() bool { return backupNotices(t, u.c) == nil })
		require.Len(t, u.status().Periods, 1)
		require.Contains(t, call(t, u.c, &peerapi.Invite, &peerapi.InviteRequest{}).Command, "backup.url="+u.url())
	})
}

func TestANewLeaderMissesWhatThePreviousOneUploaded(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 3)
		u.putUploaded("before")
		time.Sleep(10 * time.Second)
		u.outage()
		u.cluster.Leader().Stop()
		time.Sleep(10 * time.Second)
		require.NoDirExists(t, u.dir)

		require.NoError(t, os.Mkdir(u.dir, 0o700))
		wait.For(t, "the loss is reported", func() bool { return slices.Contains(backupNotices(t, u.c), "backup_lost") })
	})
}

// makeGap writes while the backup is off, so that the log is trimmed. It returns a time in the gap.
func (u *uploading) makeGap() time.Time {
	restart := func(url string) {
		u.first.Stop()
		u.first.Config.Backup.URL = url
		u.first.Start().WaitReady()
	}
	restart("")
	_, at := u.put("in the gap")
	u.flood()
	restart(u.url())
	return at
}

func TestAFullBackupHealsAGap(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1, smallLog)
		_, before := u.putUploaded("before")
		inGap := u.makeGap()
		wait.For(t, "a second period", func() bool { return len(u.status().Periods) == 2 })
		u.putUploaded("after")

		checked, err := u.verify()
		require.NoError(t, err)
		require.Equal(t, u.status().Periods, checked.Periods)
		require.Equal(t, "before", u.valueAt(recovery.Moment{At: before}))
		require.Equal(t, "after", u.valueAt(recovery.Moment{}))
		_, err = u.restore(recovery.Moment{At: inGap})
		require.ErrorContains(t, err, "were never uploaded")

		require.Empty(t, backupNotices(t, u.c))

		// It also heals the loss of a recent segment, of the whole log, or of everything.
		for _, lost := range []string{u.newest("log"), filepath.Join(u.dir, u.repo.Path("log")), filepath.Join(u.dir, u.repo.Cluster)} {
			synctest.Wait()
			require.NoError(t, os.RemoveAll(lost))
			u.put(lost)
			time.Sleep(8 * time.Second)
			require.Equal(t, lost, u.valueAt(recovery.Moment{}))
			require.Equal(t, []string{"backup_lost"}, backupNotices(t, u.c))
		}
	})
}

func TestAnIdleClusterUploadsOnceAMinute(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		session, err := u.c.Leases().Session(t.Context(), 10*time.Second)
		require.NoError(t, err)
		defer session.Abandon()
		_, err = u.c.Numgen().Create(t.Context(), numgen.CreateRequest{Name: "ids", Kind: "snowflake"})
		require.NoError(t, err)
		_, err = u.c.Numgen().IDs(t.Context(), "ids", 1)
		require.NoError(t, err)

		time.Sleep(10 * time.Second)
		before := len(u.objects(""))
		time.Sleep(3 * time.Minute)
		require.Len(t, u.objects(""), before+3)
	})
}

func TestEveryMomentOfKeepForSurvivesPruningAndAWrongClock(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1, func(cfg *configs.Config) { cfg.Backup.Every, cfg.Backup.KeepFor = time.Minute, time.Minute })
		firstBase, firstSegment := u.objects("base")[0], u.objects("log")[0]
		var times []time.Time
		for i := range 9 {
			_, at := u.put(strconv.Itoa(i))
			times = append(times, at)
			time.Sleep(19 * time.Second)
		}
		require.Empty(t, backupNotices(t, u.c))
		require.NoFileExists(t, firstBase)
		require.NoFileExists(t, firstSegment)
		require.Equal(t, "6", u.valueAt(recovery.Moment{At: times[6]}))

		for _, offset := range []time.Duration{100 * 24 * time.Hour, 0} {
			u.first.SetClock(offset)
			time.Sleep(10 * time.Second)
			u.putUploaded("stepped")
		}
		_, back := u.put("back")
		u.putUploaded("last")
		require.Equal(t, "8", u.valueAt(recovery.Moment{At: times[8]}))
		require.Equal(t, "back", u.valueAt(recovery.Moment{At: back}))
		_, err := u.verify()
		require.NoError(t, err)
	})
}

func TestALocalSwitchUploadsFullBackups(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 0)
		u.put("saved")
		call(t, u.c, &api.Save, &api.SaveRequest{})
		_, at := u.putUploaded("not saved")
		require.Equal(t, "saved", u.valueAt(recovery.Moment{At: at}))
		require.Contains(t, u.warned(), "there is no log after the full backup")

		_, metrics := request(t, "GET", u.first.Config.HTTP.Listen, "/metrics", "")
		require.Contains(t, metrics, fmt.Sprintf(`nekoq_backup_last_success_timestamp_seconds{target="url"} %g`, float64(u.status().LastFull.Unix())))

		// A held copy with the same settings stores nothing, and afterwards does so under its own ID.
		restored, err := u.restore(recovery.Moment{})
		require.NoError(t, err)
		held := nodes.Local(t, func(cfg *configs.Config) {
			cfg.Node.ID, cfg.Node.DataDir, cfg.Backup.URL = "copy", restored.Dir, u.url()
		})
		time.Sleep(15 * time.Second)
		require.Len(t, fileNames(t, u.dir), 1)
		call(t, held.Client(), &peerapi.Resume, &operation.Empty{})
		time.Sleep(5 * time.Second)
		_, err = backuprepo.Find(t.Context(), u.repo.Store, "", u.repo.Keys)
		require.ErrorContains(t, err, "2 clusters; choose one with --cluster")
	})
}

func TestMissingBackupsNeedAttention(t *testing.T) {
	for want, change := range map[string]func(*configs.Config){
		"no_backup":     func(cfg *configs.Config) { cfg.Backup.External = false },
		"backup_failed": func(cfg *configs.Config) { cfg.Backup.URL, cfg.Backup.Continuous = "file://"+t.TempDir(), false }, // it has no key
		"backup_overdue": func(cfg *configs.Config) {
			cfg.Backup.Dir, cfg.Backup.Every, cfg.Backup.Node = t.TempDir(), time.Minute, "gone"
		},
	} {
		virtual.Run(t, want, func(t *testing.T) {
			c := nodes.NewCluster(t, nodes.Options{Nodes: 1, Setup: func(n *nodes.Node) { change(&n.Config) }}).Client()
			for start := time.Now(); backupNotices(t, c) == nil && time.Since(start) < 3*time.Minute; {
				time.Sleep(5 * time.Second)
			}
			require.Equal(t, []string{want}, backupNotices(t, c))
		})
	}
}
