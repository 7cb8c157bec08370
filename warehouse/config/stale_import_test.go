package config_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/importer"
)

func asExported(*api.Archived) {}

// overwrite imports one item, and checks that the dry run reports the same.
func (c *centre) overwrite(req api.ImportRequest) api.Step {
	c.t.Helper()
	req.IfExists = api.IfExistsOverwrite
	req.DryRun = true
	planned, err := c.Import(c.ctx, req)
	require.NoError(c.t, err)

	req.DryRun = false
	done, err := c.Import(c.ctx, req)
	require.NoError(c.t, err)
	require.Equal(c.t, planned.Steps, done.Steps)
	return done.Steps[0]
}

func TestImportOfAnOldExport(t *testing.T) {
	ofOlderNekoQ := func(m *api.Archived) { m.Created, m.Number = 0, 0 }
	ofAnotherCluster := func(m *api.Archived) { m.Created++ }
	ofAnotherArea := func(m *api.Archived) { m.Area = "asia" }

	for name, test := range map[string]struct {
		source           func(*api.Archived)
		content, warning string
	}{
		"unchanged":              {asExported, "one\n", "exported at release 1, so publishing it undoes the changes up to release 2"},
		"edited":                 {asExported, "one\nmore\n", "exported at release 1"},
		"with the later change":  {asExported, "hotfix\nmore\n", ""},
		"older NekoQ, unchanged": {ofOlderNekoQ, "one\n", "that of release 1"},
		"older NekoQ, edited":    {ofOlderNekoQ, "one\nmore\n", "if the archive is from this cluster"},
		"another cluster":        {ofAnotherCluster, "other\n", ""},
		"another area":           {ofAnotherArea, "other\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startCentre(t)
				c.publish(password, "one\n")
				archive := c.archive(func(m *api.Archived) {
					test.source(m)
					m.Bytes = []byte(test.content)
				})
				c.publish(password, "hotfix\n")

				step := c.overwrite(api.ImportRequest{Archive: archive, Area: "default"})
				if test.warning == "" {
					require.Empty(t, step.Warning+step.Diff)
					return
				}
				require.Contains(t, step.Warning, test.warning)
				require.Contains(t, step.Diff, "-one\n+hotfix\n")
			})
		})
	}
}

func TestImportAfterAHotfix(t *testing.T) {
	editedTo := func(content string) func(*api.Archived) {
		return func(m *api.Archived) { m.Bytes = []byte(content) }
	}

	for name, test := range map[string]func(t *testing.T, c *centre, old api.ImportRequest){
		"a fresh export may return to an older value": func(t *testing.T, c *centre, _ api.ImportRequest) {
			require.Empty(t, c.overwrite(api.ImportRequest{Archive: c.archive(editedTo("one\n"))}).Warning)
		},
		"rolled back": func(t *testing.T, c *centre, _ api.ImportRequest) {
			bad := api.ImportRequest{Archive: c.archive(editedTo("bad\n"))}
			require.Empty(t, c.overwrite(bad).Warning)
			c.publish(password, "hotfix\n")
			require.Contains(t, c.overwrite(bad).Warning, "that of release 3, so publishing it undoes the changes up to release 4")
		},
		"a withdrawn or changed canary": func(t *testing.T, c *centre, _ api.ImportRequest) {
			require.NoError(t, c.tryCanary(password, "beta", "bad\n"))
			old := api.ImportRequest{Archive: c.archive(asExported, api.WithGray)}
			require.NoError(t, errorOf(c.GrayDrop(c.ctx, api.GrayEndRequest{Address: password, Name: "beta"})))
			require.Contains(t, c.overwrite(old).Warning, "brings back the canary release beta")
			require.NoError(t, c.tryCanary(password, "beta", "fixed\n"))
			require.Contains(t, c.overwrite(old).Warning, "replaces the canary release beta")
		},
		"deleted": func(t *testing.T, c *centre, old api.ImportRequest) {
			require.NoError(t, errorOf(c.Delete(c.ctx, api.ChangeRequest{Address: password})))
			require.Contains(t, c.overwrite(old).Warning, "undoes the deletion")
		},
		"as a draft": func(t *testing.T, c *centre, old api.ImportRequest) {
			old.Draft = true
			require.Contains(t, c.overwrite(old).Warning, "the draft is stale")
			item, err := c.Publish(c.ctx, api.PublishRequest{Address: password, Force: true})
			require.NoError(t, err)
			require.Len(t, item.Warnings, 1)
			require.Contains(t, item.Warnings[0].Diff, "-one\n+hotfix\n")
		},
		"no longer in the history": func(t *testing.T, c *centre, old api.ImportRequest) {
			settings := c.Config()
			settings.HistoryCount = 1
			c.SetConfig(settings)
			c.ctx = t.Context()
			time.Sleep(2 * time.Hour)
			require.Contains(t, c.overwrite(old).Diff, "password@import")
		},
		"secret": func(t *testing.T, c *centre, old api.ImportRequest) {
			require.NoError(t, errorOf(c.Publish(c.ctx, api.PublishRequest{Address: password, Bytes: []byte("x"), Secret: new(true)})))
			step := c.overwrite(old)
			require.Contains(t, step.Warning, "up to release 3")
			require.Empty(t, step.Diff)
		},
		"equal to a stale canary": func(t *testing.T, c *centre, _ api.ImportRequest) {
			require.NoError(t, c.tryCanary(password, "beta", "canary\n"))
			c.publish(password, "three\n")
			step := c.overwrite(api.ImportRequest{Archive: c.archive(editedTo("canary\n"))})
			require.Contains(t, step.Warning, "the canary release beta, which is stale")
		},
		"clone": func(t *testing.T, c *centre, _ api.ImportRequest) {
			c.publish(asiaPassword, "one\n")
			outcome, err := c.Clone(c.ctx, api.CloneRequest{FromArea: "asia", FromGroup: "mysql", ToArea: "default", IfExists: api.IfExistsOverwrite})
			require.NoError(t, err)
			require.Contains(t, outcome.Steps[0].Warning, "that of release 1")
		},
		"a guess is not confirmed": func(t *testing.T, c *centre, old api.ImportRequest) {
			c.publish(asiaPassword, "one\n")
			c.publish(asiaPassword, "hotfix\n")
			old.Area = "asia"
			step := c.as("dba").overwrite(old)
			require.Empty(t, step.Warning+step.Diff)
		},
		"in parts": func(t *testing.T, c *centre, _ api.ImportRequest) {
			var revision uint64
			c.archive(func(m *api.Archived) { revision = m.AsOf })
			manifest, err := json.Marshal(api.Manifest{Revision: revision, Items: []api.Archived{{Address: password}}})
			require.NoError(t, err)
			c.publish(password, "three\n")

			parts, err := importer.Split([]api.File{{Name: api.ManifestName, Bytes: manifest}, {Name: password.Path(), Bytes: []byte("edit")}}, 1, 1)
			require.NoError(t, err)
			require.Contains(t, c.overwrite(api.ImportRequest{Archive: parts[0]}).Warning, "up to release 3")
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startCentre(t)
				c.publish(password, "one\n")
				old := api.ImportRequest{Archive: c.archive(asExported)}
				c.publish(password, "hotfix\n")
				test(t, c, old)
			})
		})
	}
}

func TestCanaryOfAnOldExportIsStale(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		require.NoError(t, c.tryCanary(password, "beta", "canary\n"))
		archive := c.archive(asExported, api.WithGray)
		require.NoError(t, errorOf(c.GrayDrop(c.ctx, api.GrayEndRequest{Address: password, Name: "beta"})))
		c.publish(password, "hotfix\n")

		require.Contains(t, c.overwrite(api.ImportRequest{Archive: archive}).Warning, "the canary release beta is stale")
		require.Equal(t, []string{"gray:beta"}, c.staleContents())
	})
}
