package config_test

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/warehouse/config/api"
)

func TestStaleContentsCauseWarnings(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		stale := func(item *api.Item, err error) (contents []string) {
			t.Helper()
			require.NoError(t, err)
			for _, w := range item.Warnings {
				require.EqualValues(t, 1, w.Base, w.Which)
				require.Contains(t, w.Diff, "-one\n")
				contents = append(contents, w.Which)
			}
			return contents
		}
		later := time.Now().Add(time.Hour)

		c.publish(password, "one\n")
		require.NoError(t, c.trySchedule(password, "scheduled\n", later))
		require.NoError(t, c.tryCanary(password, "beta", "canary\n"))
		require.Empty(t, stale(c.Draft(c.ctx, api.WriteRequest{Address: password, Bytes: []byte("draft\n")})))

		all := []string{"draft", "scheduled", "gray:beta"}
		require.Equal(t, all, stale(c.Publish(c.ctx, api.PublishRequest{Address: password, Bytes: []byte("hotfix\n")})))
		require.Empty(t, stale(c.Rollback(c.ctx, api.RollbackRequest{Address: password, Number: 1})))
		require.Equal(t, all, stale(c.Rollback(c.ctx, api.RollbackRequest{Address: password, Number: 2})))

		// A content stays stale when it gets another rule, or becomes the draft again.
		require.Equal(t, all, stale(c.Gray(c.ctx, api.GrayRequest{Address: password, Name: "beta", Rule: &api.Rule{Percent: 50}, Force: true})))
		require.NoError(t, errorOf(c.Discard(c.ctx, api.ChangeRequest{Address: password})))
		require.Equal(t, []string{"draft", "gray:beta"}, stale(c.Unschedule(c.ctx, api.ChangeRequest{Address: password})))

		require.Equal(t, []string{"release", "gray:beta"}, stale(c.Publish(c.ctx, api.PublishRequest{Address: password, Force: true})))
		require.Equal(t, []string{"release"}, stale(c.GrayPromote(c.ctx, api.GrayEndRequest{Address: password, Name: "beta", Force: true})))
	})
}

func TestEqualContentStaysStale(t *testing.T) {
	writers := map[string]func(c *centre, content string) error{
		"draft": func(c *centre, content string) error {
			return errorOf(c.Draft(c.ctx, api.WriteRequest{Address: password, Bytes: []byte(content)}))
		},
		"scheduled": func(c *centre, content string) error {
			return c.trySchedule(password, content, time.Now().Add(time.Hour))
		},
		"gray:beta": func(c *centre, content string) error { return c.tryCanary(password, "beta", content) },
	}

	for from, prepare := range writers {
		for to, write := range writers {
			t.Run(from+" to "+to, func(t *testing.T) {
				virtual.Test(t, func(t *testing.T) {
					c := startCentre(t)
					c.publish(password, "one")
					require.NoError(t, prepare(c, "two"))
					c.publish(password, "hotfix")

					if to == "scheduled" || (to == "gray:beta" && from != to) {
						requireCode(t, errs.Conflict, write(c, "two"), "is stale")
						return
					}
					require.NoError(t, write(c, "two"))
					require.Contains(t, c.staleContents(), to)

					require.NoError(t, write(c, "two and hotfix"))
					require.Equal(t, to == "draft", slices.Contains(c.staleContents(), to), "only a draft stays stale after an edit")
				})
			})
		}
	}
}

// staleContents returns the names of the stale contents of the only item in the group mysql.
func (c *centre) staleContents() (names []string) {
	list, err := c.Items(c.ctx, api.ItemsRequest{Group: "mysql"})
	require.NoError(c.t, err)
	for _, w := range list.Items[0].Warnings {
		names = append(names, w.Which)
	}
	return names
}

func TestPublishingACopyOfStaleContentWarns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "one")
		require.NoError(t, c.tryCanary(password, "beta", "two"))
		c.publish(password, "hotfix")

		item, err := c.Publish(c.ctx, api.PublishRequest{Address: password, Bytes: []byte("two")})
		require.NoError(t, err)
		require.Len(t, item.Warnings, 1)
		require.Contains(t, item.Warnings[0].Message, "a rollback to release 2 restores them")
	})
}

// archive exports the group mysql. edit may change each message.
func (c *centre) archive(edit func(*api.Archived), with ...string) []byte {
	var messages []api.Archived
	require.NoError(c.t, c.Export(c.ctx, api.ExportRequest{Group: "mysql", With: with}, func(m api.Archived) error {
		edit(&m)
		messages = append(messages, m)
		return nil
	}))

	var zipped bytes.Buffer
	require.NoError(c.t, api.WriteArchive(&zipped, func() (*api.Archived, error) {
		if len(messages) == 0 {
			return nil, io.EOF
		}
		next := &messages[0]
		messages = messages[1:]
		return next, nil
	}))
	return zipped.Bytes()
}

func TestStalenessSurvivesAnImport(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "one\n")
		require.NoError(t, c.trySchedule(password, "scheduled\n", time.Now().Add(time.Hour)))
		require.NoError(t, c.tryCanary(password, "beta", "canary\n"))
		require.NoError(t, errorOf(c.Draft(c.ctx, api.WriteRequest{Address: password, Bytes: []byte("draft\n")})))
		unchanged := func(*api.Archived) {}
		fresh := c.archive(unchanged, api.WithDrafts, api.WithGray)
		time.Sleep(time.Second)
		c.publish(password, "hotfix\n")

		// basesAfter imports an archive into a group, and returns the bases of the stale contents.
		basesAfter := func(group string, archive []byte) (bases []uint64) {
			outcome, err := c.Import(c.ctx, api.ImportRequest{Archive: archive, Group: group, IfExists: api.IfExistsOverwrite})
			require.NoError(t, err)
			list, err := c.Items(c.ctx, api.ItemsRequest{Group: group})
			require.NoError(t, err)
			for _, w := range list.Items[0].Warnings {
				require.Contains(t, outcome.Steps[0].Warning, "is stale")
				bases = append(bases, w.Base)
			}
			return bases
		}
		asOlderRelease := func(m *api.Archived) {
			for i := range m.Parts {
				m.Parts[i].Base = nil
			}
		}

		all := []string{api.WithDrafts, api.WithGray, api.WithHistory}
		require.Equal(t, []uint64{1, 1, 1}, basesAfter("history", c.archive(unchanged, all...)))
		require.Equal(t, []uint64{1, 1, 1}, basesAfter("older", c.archive(asOlderRelease, all...)))
		require.Equal(t, []uint64{0, 0, 0}, basesAfter("bare", c.archive(unchanged, api.WithDrafts, api.WithGray)))
		require.Empty(t, basesAfter("twice", fresh))
		require.Equal(t, []uint64{1, 1, 1}, basesAfter("twice", c.archive(asOlderRelease, api.WithDrafts, api.WithGray)))
	})
}

func TestPublishDraftsShowsWhatItUndoes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "one\n")
		require.NoError(t, errorOf(c.Draft(c.ctx, api.WriteRequest{Address: password, Bytes: []byte("draft\n")})))
		item, err := c.Publish(c.ctx, api.PublishRequest{Address: password, Bytes: []byte("hotfix\n")})
		require.NoError(t, err)

		drafts := []api.DraftOf{{Address: password, Revision: item.Revision}}
		outcome, err := c.PublishDrafts(c.ctx, api.PublishDraftsRequest{Items: drafts, Force: true})
		require.NoError(t, err)
		require.Contains(t, outcome.Steps[0].Warning, "a rollback to release 2 restores them")
		require.Contains(t, outcome.Steps[0].Diff, "+hotfix\n")
	})
}
