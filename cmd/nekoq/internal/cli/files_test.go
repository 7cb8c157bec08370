package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/warehouse/config/importer"
)

const workerTarget = "target: {worker: {queue: q}}"

// ok runs a command line that must succeed.
func (s *terminal) ok(t *testing.T, stdin, line string) result {
	t.Helper()
	r := s.run(stdin, strings.Fields(line)...)
	require.Zero(t, r.code, "%s: %s", line, r.errOut)
	return r
}

func TestDryRunsRejectWhatTheirCommandsReject(t *testing.T) {
	s := newTerminal(t)
	jobs := func(fields ...string) string {
		return "- {" + strings.Join(fields, ", "+workerTarget+"}\n- {") + ", " + workerTarget + "}\n"
	}
	s.ok(t, jobs("name: load", "name: report, after: [{job: load}]", "name: tick, schedule: {cron: '* * * * *', end: 2021-01-01}"), "job apply -f -")
	s.ok(t, "", "job backfill tick --from 2020-01-01T00:00:00Z --until 2020-01-01T10:00:00Z")
	for _, line := range []string{"kv put a/1 x", "kv put a/2 x", "kv put b/1 x", "kv delete a/2", "kv quota set a/ --keys 1"} { // revisions 2 to 5
		s.ok(t, "", line)
	}

	for _, c := range []struct{ stdin, line, want string }{
		{jobs("name: a", "name: b, after: [{job: typo}]"), "job apply -f -", "line 2: after: job default/b depends on default/typo"},
		{jobs("name: load, after: [{job: report}]"), "job apply -f -", "cycle"},
		{jobs("name: a", "name: b, area: nowhere"), "job apply -f -", "line 2: area"},
		{"name: a\n" + workerTarget + "\nschedule:\n  cron: 0 25 * * *", "job apply -f -", "line 4: job default/a: cron"},
		{"name: a\n" + workerTarget + "\ndescription: " + strings.Repeat("x", 300), "job apply -f -", "line 3: "},
		{jobs("name: a"), "job apply -f - --prune --begins load", "default/report depends on default/load"},
		{jobs("name: a"), "job apply -f - --prune --area shop", "add area: shop"},
		{jobs("name: a"), "job apply -f - --area shop", "--prune"},
		{"", "job apply --prune --all -f " + t.TempDir(), "contains no job"},
		{"", "job import - --prune", "--prune needs"},
		{"@daily a\n@dayly b", "job import - --prune", "--prune needs"},
		{"", "job backfill tick --from 2020-01-02T00:00:00Z --until 2020-01-02T10:00:00Z", "unfinished runs"},
		{"", "kv copy a/ b/", "already exist"},
		{"", "kv copy b/1 a/3", "quota"},
		{"", "kv rollback --prefix a/ --revision 3", "quota"},
		{"", "kv delete --prefix a/ --holding lock:deploy=1", "stale_token"},
	} {
		dry, real := s.run(c.stdin, strings.Fields(c.line+" --dry-run")...), s.run(c.stdin, strings.Fields(c.line)...)
		require.Contains(t, dry.errOut, c.want, c.line)
		require.Contains(t, real.errOut, c.want, c.line)
		require.NotZero(t, real.code, c.line)
		require.Equal(t, real.code, dry.code, c.line)
	}
}

func TestPruneDeletesMoreThanOneRequestTakes(t *testing.T) {
	s := newTerminal(t)
	var many strings.Builder
	for i := range api.MaxApply {
		fmt.Fprintf(&many, "- {name: j%d, %s}\n", i, workerTarget)
	}
	s.ok(t, many.String(), "job apply -f - --timeout 1m")
	s.ok(t, "name: one-more\n"+workerTarget, "job apply -f -")

	const prune = "job apply -f - --prune --all --timeout 1m"
	require.Contains(t, s.ok(t, "name: new\n"+workerTarget, prune+" --dry-run").errOut, "more jobs would be deleted")
	require.Contains(t, s.ok(t, "name: new\n"+workerTarget, prune).out, "1 created, 1001 deleted")
}

func TestImportByAnotherPath(t *testing.T) {
	s := newTerminal(t)
	const changed = "1 1 * * * /bin/old -v\n"
	s.ok(t, "1 1 * * * /bin/old\n", "job import - --name /srv/crontab")

	r := s.run(changed, "job", "import", "-")
	require.NotZero(t, r.code)
	require.Contains(t, r.errOut, "pass --name '/srv/crontab' --prune")
	require.Contains(t, s.ok(t, changed, "job import - --name /srv/crontab --prune").out, "1 created, 1 deleted")
}

func TestImportAgain(t *testing.T) {
	s := newTerminal(t)
	s.ok(t, "0 1 * * * php a\n0 2 * * * php b\n", "job import -")
	require.Contains(t, s.ok(t, "0 1 * * * php a\n", "job import - --queue web2").out, "1 created")
	require.Contains(t, s.ok(t, "0 1 * * * php c\n", "job import - --name other").out, "1 created")
	require.Contains(t, s.ok(t, "", "job export").out, "timeout: none")

	const edited = "0 9 * * * php new\n0 3 * * * php b\n"
	before := s.ok(t, "", "job export").out
	for _, c := range []struct{ crontab, remedy string }{
		{edited, "pass --prune"},
		{"0 2 * * * php b\n", "pass --prune"},
		{"0 1 * * php a\n0 2 * * * php b\n", "correct the skipped lines"},
		{"# 0 2 * * * php b\n", "nekoq job delete"},
	} {
		r := s.run(c.crontab, "job", "import", "-")
		require.NotZero(t, r.code, c.crontab)
		require.Contains(t, r.errOut, c.remedy, c.crontab)
	}
	require.Equal(t, before, s.ok(t, "", "job export").out)
	require.Contains(t, s.ok(t, edited, "job import - --prune").out, "1 created, 1 changed, 1 deleted\n")

	s.ok(t, "", "job pause -l crontab=other")
	require.Contains(t, s.ok(t, "0 1 * * * php d\n", "job import - --name other").out, "1 created", "the old job is paused")

	const manifest = `{"kind": "CronJob", "apiVersion": "batch/v1", "metadata": {"name": "idle"}, "spec": {"schedule": "@daily", "suspend": true,
		"jobTemplate": {"spec": {"template": {"spec": {"containers": [{"image": "busybox", "command": ["date"]}]}}}}}}`
	require.Contains(t, s.ok(t, manifest, "job import -").errOut, "containers[0].image")
	require.Contains(t, s.ok(t, "", "job list --only paused").out, "idle")
	require.Equal(t, "1 unchanged\n", s.ok(t, manifest, "job import -").out)
}

func TestConfigImportFollowsLinks(t *testing.T) {
	s, dir := newTerminal(t), t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "volume/..1"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "volume/..1/port"), []byte("80"), 0o600))
	for link, to := range map[string]string{"volume/..data": "..1", "volume/port": "..data/port", "volume/self": ".", "current": "volume"} {
		require.NoError(t, os.Symlink(to, filepath.Join(dir, link)))
	}
	line := "config import --area default --group shop " + filepath.Join(dir, "current")
	require.Regexp(t, `^ITEM +ACTION\ndefault/shop/port +create\n`, s.ok(t, "", line).out)

	require.NoError(t, os.Symlink("gone", filepath.Join(dir, "volume/host")))
	require.Contains(t, s.run("", strings.Fields(line)...).errOut, "cannot be followed")

	// Keys that look like litter come back from an export.
	s.ok(t, "", "config import --area default --group shop "+zipFile(t, ".env"))
	s.ok(t, "", "config export "+filepath.Join(dir, "export"))
	require.Regexp(t, `default/shop/.env +same`, s.ok(t, "", "config import "+filepath.Join(dir, "export")).out)
}

// zipFile packs files with the content 1, and a manifest without items.
func zipFile(t *testing.T, names ...string) string {
	var files []client.ConfFile
	for _, name := range names {
		content := "1"
		if strings.HasSuffix(name, "/") {
			content = ""
		} else if strings.HasSuffix(name, "nekoq.json") {
			content = `{"items": []}`
		}
		files = append(files, client.ConfFile{Name: name, Bytes: []byte(content)})
	}
	archive, err := importer.Zip(files)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "items.zip")
	require.NoError(t, os.WriteFile(path, archive, 0o600))
	return path
}

func TestZipFilesOfOtherPrograms(t *testing.T) {
	s := newTerminal(t)
	for _, names := range [][]string{
		{`default\`, `default\shop\`, `default\shop\port`, `default\shop\Thumbs.db`, `desktop.ini`},
		{"./", "./default/shop/port", "./__MACOSX/default/shop/._port", "default/.DS_Store", "default/shop/._port"},
		{"/default//shop/port", ".git/config"},
		{"f\x81r uns/default/shop/port"},
		{`export\nekoq.json`, `export\default\shop\port`},
	} {
		require.Regexp(t, `^ITEM +ACTION\ndefault/shop/port +create\n$`, s.ok(t, "", "config import --dry-run "+zipFile(t, names...)).out, names)
	}

	for want, names := range map[string][]string{
		"duplicate entry":          {"default/shop/port", `default\shop\port`},
		"is not a valid item path": {"default/default/too/deep"},
		"grün":                     {"default/shop/gr\x81n"},
	} {
		require.Contains(t, s.run("", "config", "import", zipFile(t, names...)).errOut, want)
	}
}
