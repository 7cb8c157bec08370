// Package recovery_test checks backups, restores and standbys with the built binary and SeaweedFS.
package recovery_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/errs"
	"nekoq/test/harness"
	"nekoq/test/seaweed"
)

var bin string

func TestMain(m *testing.M) { harness.Main(m, &bin) }

func startStore(t *testing.T) *seaweed.Store {
	s, err := seaweed.Start(t.Context(), t.TempDir())
	require.NoError(t, err)
	t.Cleanup(s.Kill)
	return s
}

func TestABucketAndADirectoryBehaveAlike(t *testing.T) {
	t.Parallel()
	server, ctx := startStore(t), t.Context()
	for _, url := range []string{server.URL(server.Addr, "a%20b/c"), "file://" + t.TempDir() + "/new"} {
		store, err := objectstore.Open(url, nil)
		require.NoError(t, err)
		list := func(after string) []string {
			names := []string{}
			for object, err := range store.List(ctx, "x/log", after) {
				require.NoError(t, err)
				names = append(names, object.Name)
			}
			return names
		}
		require.Empty(t, list(""))

		var names []string
		for i := range 1100 { // more than a page
			names = append(names, fmt.Sprintf("x/log/%d/%02d/%04d-a", i/1000, i/100*2, i))
			require.NoError(t, store.Put(ctx, names[i], strings.NewReader("x"), 1))
		}
		for after, first := range map[string]int{"": 0, "x/log/0/00/0050": 50, names[999]: 1000, "x/log/0/03/0": 200, "x/log/2/00/0": 1100} {
			require.Equal(t, names[first:], list(after), after)
		}

		large := bytes.Repeat([]byte("0123456789a"), 1<<20)
		require.Error(t, store.Put(ctx, "y/large", io.MultiReader(bytes.NewReader(large), iotest.ErrReader(errors.New("broken"))), 0))
		_, err = store.Get(ctx, "y/large")
		require.Equal(t, errs.NotFound, errs.CodeOf(err), "an unfinished object does not appear")
		require.NoError(t, store.Put(ctx, "y/large", bytes.NewBuffer(large), 0))
		stored, err := store.Get(ctx, "y/large")
		require.NoError(t, err)
		content, err := io.ReadAll(stored)
		require.NoError(t, errors.Join(err, stored.Close()))
		require.True(t, bytes.Equal(large, content))

		dirs, err := store.Dirs(ctx)
		require.NoError(t, err)
		require.Equal(t, []string{"x", "y"}, dirs)
		require.NoError(t, errors.Join(store.Delete(ctx, names[0]), store.Delete(ctx, names[0])))
		require.Equal(t, names[1:], list(""))
	}
}

func TestAnInvalidURLIsRejectedWithoutItsSecrets(t *testing.T) {
	for url, want := range map[string]string{
		"gs://bucket":                      "s3://BUCKET",
		"s3://key:hunter2@bucket":          "no credentials in the URL",
		"s3://key:a/hunter2@bucket":        "s3://BUCKET",
		"s3://bucket?secret=hunter2":       `check "secret"`,
		"s3://localhost:9000/bucket":       "the option endpoint",
		"s3://bucket?endpoint=localhost:1": "https://HOST",
		"file://backups":                   "an absolute path",

		"s3://bucket?endpoint=http://key:hunter2@localhost": "https://HOST",
	} {
		_, err := objectstore.Open(url, nil)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hunter2")
	}
}
