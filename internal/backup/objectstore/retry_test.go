package objectstore

import (
	"context"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

var (
	errSlowDown = errs.New(errs.Unavailable, "slow down").Wrap(errTemporary)
	errRefused  = errs.New(errs.Unavailable, "connection refused")
	errDenied   = errs.New(errs.Unavailable, "denied").Wrap(errPermanent)
)

// flakyStore is a directory whose requests fail for some time, and whose listings break after each object.
type flakyStore struct {
	Store
	err      error
	until    time.Time
	requests int
	cutAt    int64 // where each download breaks, unless it is 0
}

func newFlakyStore(t *testing.T, names ...string) *flakyStore {
	s := &flakyStore{Store: &directory{root: t.TempDir()}}
	for _, name := range names {
		require.NoError(t, s.Put(t.Context(), name, strings.NewReader("content"), 7))
	}
	return s
}

func (s *flakyStore) failFor(d time.Duration, err error) {
	s.err = err
	s.until = time.Now().Add(d)
	s.requests = 0
}

func (s *flakyStore) fault() error {
	s.requests++
	if time.Now().Before(s.until) {
		return s.err
	}
	return nil
}

func (s *flakyStore) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if err := s.fault(); err != nil {
		_, _ = io.Copy(io.Discard, content)
		return err
	}
	return s.Store.Put(ctx, name, content, size)
}

func (s *flakyStore) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := s.fault(); err != nil {
		return nil, err
	}
	content, err := s.Store.Get(ctx, name)
	if err != nil || s.cutAt == 0 {
		return content, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(content, s.cutAt), iotest.ErrReader(errRefused)), content}, nil
}

func (s *flakyStore) List(ctx context.Context, dir, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		for object, err := range s.Store.List(ctx, dir, after) {
			if yield(object, err) {
				yield(Object{}, errSlowDown)
			}
			return
		}
	}
}

func read(ctx context.Context, store Store, name string) (string, error) {
	content, err := store.Get(ctx, name)
	if err != nil {
		return "", err
	}
	defer func() { _ = content.Close() }()
	text, err := io.ReadAll(content)
	return string(text), err
}

func requireContent(t *testing.T, store Store, name, want string) {
	t.Helper()
	text, err := read(t.Context(), store, name)
	require.NoError(t, err)
	require.True(t, text == want, "%s has %d bytes, which differ from the expected %d", name, len(text), len(want))
}

func list(t *testing.T, store Store, dir, after string) (names []string) {
	t.Helper()
	for object, err := range store.List(t.Context(), dir, after) {
		require.NoError(t, err)
		names = append(names, object.Name)
	}
	return names
}

func TestHowLongAFailureIsRetried(t *testing.T) {
	const limit = 5 * time.Minute
	for name, c := range map[string]struct {
		err     error
		reached bool
		want    time.Duration
	}{
		"an overload":                    {errSlowDown, false, limit},
		"a store that has stopped":       {errRefused, true, limit},
		"an endpoint that never answers": {errRefused, false, firstContactLimit},
		"a denial":                       {errDenied, true, 0},
		"a missing object":               {notFound("x/a"), true, 0},
		"an I/O error":                   {errs.File("x", &fs.PathError{Err: syscall.EIO}, ""), false, limit},
		"a stale file handle":            {errs.File("x", &fs.PathError{Err: syscall.ESTALE}, ""), false, limit},
		"an unreadable file":             {errs.File("x", &fs.PathError{Err: syscall.EACCES}, ""), true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			flaky := newFlakyStore(t, "x/a")
			store := WithRetries(flaky, Retry{Limit: limit})
			if c.reached {
				requireContent(t, store, "x/a", "content")
			}

			flaky.failFor(time.Hour, c.err)
			start := time.Now()
			for range 2 { // the second one does not wait for the same outage again
				_, err := store.Get(t.Context(), "x/a")
				require.Equal(t, c.err, err, name)
				require.Equal(t, c.want, time.Since(start), name)
				if c.want == firstContactLimit {
					break
				}
			}
			require.Less(t, flaky.requests, 150, name)
		})
	}
}

func TestAnOutageIsOutlastedAndReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		flaky := newFlakyStore(t)
		var reports []error
		store := WithRetries(flaky, Retry{Limit: time.Minute, Notify: func(err error, _ time.Duration) { reports = append(reports, err) }})

		flaky.failFor(50*time.Second, errSlowDown)
		require.NoError(t, store.Put(t.Context(), "x/a", strings.NewReader("whole"), 5))
		require.Equal(t, errSlowDown, reports[0])
		require.NoError(t, reports[len(reports)-1])

		flaky.failFor(50*time.Second, errSlowDown)
		requireContent(t, store, "x/a", "whole")

		flaky.failFor(time.Second, errSlowDown)
		require.Equal(t, errSlowDown, store.Put(t.Context(), "x/b", io.MultiReader(), 0), "a stream cannot be sent again")
	})
}

func TestTheContextEndsTheRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		flaky := newFlakyStore(t)
		flaky.failFor(time.Hour, errSlowDown)
		store := WithRetries(flaky, Retry{Limit: time.Hour})
		start := time.Now()

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := store.Get(ctx, "x/a")
		require.Equal(t, errSlowDown, err)

		ctx, cancel = context.WithCancel(t.Context())
		time.AfterFunc(time.Minute, cancel)
		_, err = store.Get(ctx, "x/a")
		require.Equal(t, errs.Canceled, errs.CodeOf(err))
		require.Equal(t, 2*time.Minute, time.Since(start))
	})
}

func TestAListingContinuesAfterItsLastObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := WithRetries(newFlakyStore(t, "x/a", "x/b", "x/c", "x/d"), Retry{Limit: time.Second})
		require.Equal(t, []string{"x/b", "x/c", "x/d"}, list(t, store, "x", "x/a"))
	})
}

func TestADownloadThatNeverGetsFurtherFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		flaky := newFlakyStore(t, "x/a")
		flaky.cutAt = 3
		text, err := read(t.Context(), WithRetries(flaky, Retry{Limit: time.Minute}), "x/a")
		require.Equal(t, errRefused, err)
		require.Equal(t, "con", text)
	})
}

func TestAFileThatCannotBeReadDoesNotLookDamaged(t *testing.T) {
	store := &directory{root: t.TempDir()}
	require.NoError(t, os.Mkdir(filepath.Join(store.root, "x"), 0o700))
	_, err := read(t.Context(), store, "x")
	require.Equal(t, errs.Unavailable, errs.CodeOf(err))
}

func TestADirectoryThatDisappearsIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := filepath.Join(t.TempDir(), "mount")
		store := WithRetries(&directory{root: root}, Retry{Limit: time.Minute})
		require.NoError(t, store.Put(t.Context(), "x/a", strings.NewReader("content"), 7))
		_, err := store.Dirs(t.Context())
		require.NoError(t, err)

		require.NoError(t, os.Rename(root, root+".away"))
		time.AfterFunc(30*time.Second, func() { _ = os.Rename(root+".away", root) })
		requireContent(t, store, "x/a", "content")
	})
}

func TestOnlyABusyStoreRepeatsAStepOfAnUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failFor := func(d time.Duration, failure error) (time.Duration, error) {
			start := time.Now()
			err := RepeatWhileBusy(t.Context(), func(context.Context) error {
				if time.Since(start) < d {
					return failure
				}
				return nil
			})
			return time.Since(start), err
		}

		_, err := failFor(uploadRetryLimit/2, errSlowDown)
		require.NoError(t, err)

		took, err := failFor(time.Hour, errSlowDown)
		require.Equal(t, errSlowDown, err)
		require.Equal(t, uploadRetryLimit, took)

		down := errs.New(errs.Unavailable, "connection refused")
		took, err = failFor(time.Hour, down)
		require.Equal(t, down, err)
		require.Zero(t, took)
	})
}
