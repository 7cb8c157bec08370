package cli

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	node "nekoq/server"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse/config/importer"
)

// shell runs commands against a whole NekoQ in this process.
type shell struct {
	t  *testing.T
	sw *node.App
}

func (s shell) run(line string) (string, int) {
	s.t.Helper()
	var out, errOut strings.Builder
	ctx, cancel := context.WithTimeout(s.t.Context(), wait.Timeout)
	defer cancel()
	code := Main(ctx, strings.Fields(line), invocation.Env{
		Stdin: strings.NewReader("from stdin"), Stdout: &out, Stderr: &errOut, Terminal: true,
		Connect: on(s.sw), Environ: []string{"NEKOQ_TIMEOUT=" + wait.Timeout.String()},
	})
	return out.String() + errOut.String(), code
}

var spaces = regexp.MustCompile(` +`)

func (s shell) has(line string, want ...string) string {
	s.t.Helper()
	out, code := s.run(line)
	require.Zero(s.t, code, "%s: %s", line, out)
	flat := spaces.ReplaceAllString(out, " ")
	for _, w := range want {
		require.Contains(s.t, flat, w, line)
	}
	return out
}

func (s shell) fails(line string, code int, want string) {
	s.t.Helper()
	out, got := s.run(line)
	require.Equal(s.t, code, got, "%s: %s", line, out)
	require.Contains(s.t, out, want, line)
}

func newShell(t *testing.T) shell {
	return shell{t, startNode(t)}
}

func TestAreaCommands(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newShell(t)
		s.has("area create eu --description Europe", "created area eu")
		s.has("area get eu", "name eu", "parent default", "description Europe")
		s.has("area create north --parent eu")
		s.has("area get north", "parent eu")
		s.has("area tree", "AREA DESCRIPTION", "\n eu Europe", "\n north")
		s.has("area list", "AREA DESCRIPTION", "\n eu Europe", "\n north")
		s.has("area levels north", "north\neu\ndefault\n")
		s.has("area move north default", "parent default")
		s.has("area describe north cold", "description cold")
		s.has("area get north -o json", `"description": "cold"`)
		s.has("area watch -n 1", `has north below "default"`)
		s.has("area delete north", "deleted north")
		s.fails("area delete default", exit.Conflict, "root")
		s.fails("area get north", exit.NotFound, "north")
		s.fails("area create a/b", exit.Usage, "letters")
		s.has("__complete area get e", "eu")
	})
}

func TestConfCommands(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newShell(t)
		s.has("area create eu")
		dir := t.TempDir()
		file := filepath.Join(dir, "app.yaml")
		require.NoError(t, os.WriteFile(file, []byte("port: 80\n"), 0o600))
		s.has("conf publish default/shop/app.yaml --file "+file+" --comment first", "release 1: yaml, 9 bytes, publish by")
		s.has("conf draft default/shop/app.yaml port:81", "draft yaml, 7 bytes, based on release 1")
		s.has("conf diff default/shop/app.yaml", "-port: 80", "+port:81")
		s.fails("conf publish default/shop/app.yaml [", exit.Usage, "not valid yaml")
		s.has("conf publish default/shop/app.yaml", "release 2:")
		s.has("conf rollback default/shop/app.yaml --to 1", "release 3:")
		s.has("conf history default/shop/app.yaml", "3 rollback to 1 yaml", "1 publish yaml 9", "first")
		require.Equal(t, "port: 80\n", s.has("conf get default/shop/app.yaml"))
		s.has("conf get default/shop/app.yaml --which 2 -o json", `"content": "port:81"`)
		s.has("conf get default/shop/app.yaml --info", "release 3")
		s.has("conf publish eu/shop/text -", "release 1: text, 10 bytes")
		s.has("conf publish eu/shop/piped --file -", "release 1: text, 10 bytes")
		s.has("conf gray default/shop/app.yaml canary port:90 --ip 10.0.0.0/8 --label env=a --label env=b --percent 100", "gray canary ip in 10.0.0.0/8 and env in a,b and 100 %")
		s.has("conf effective shop --area eu", "app.yaml yaml", "default/shop/app.yaml release 3", "eu/shop/text release 1")
		s.has("conf effective shop --area eu --explain", "app.yaml default/shop/app.yaml yes release 3 yaml", "gray canary", "text eu/shop/text yes release 1 text")
		s.has("conf validate default/shop/app.yaml port:1", "valid yaml")
		s.fails("conf validate default/shop/app.yaml [", exit.Usage, "not valid yaml")
		s.has("conf validate default/shop/app.yaml --which 1", "valid yaml")
		s.has("conf list /shop --has gray", "default/shop/app.yaml")
		s.has("conf draft eu/many/a one")
		s.has("conf draft eu/many/b two")
		s.has("conf publish-drafts eu/many", "eu/many/a change", "eu/many/b change")
		s.fails("conf publish-drafts eu/many", exit.Conflict, "no drafts")
		s.has("conf delete eu/many/a")
		s.has("conf delete eu/many/b")
		s.has("conf effective none", "nekoq config publish default/none/KEY")
		s.has("conf overview", "GROUP ITEMS DRAFTS SCHEDULED GRAY AREAS", "shop 3 0 0 1 default,eu")
		s.has("conf effective shop --ip 10.0.0.1 --label env=b --key app.yaml", "port:90", "gray canary")
		s.has("conf gray-promote default/shop/app.yaml canary", "release 4:")
		s.has("conf set default/shop/app.yaml --read-only --description what", "read-only yes", "description what")
		s.fails("conf delete default/shop/app.yaml", exit.Conflict, "read-only")
		s.has("conf list default/shop", "default/shop/app.yaml yaml 7 4", "what")
		at := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
		s.has("conf publish eu/shop/text later --at "+at, "scheduled for "+at)
		s.has("conf unschedule eu/shop/text", "draft text, 5 bytes")
		s.has("conf discard eu/shop/text")
		s.fails("conf publish eu/shop/text --at soon", exit.Usage, "--at")
		s.fails("conf publish shop/text", exit.Usage, "AREA/GROUP/KEY")

		s.has("conf clone default/shop eu/copy --dry-run", "eu/copy/app.yaml create")
		s.has("conf clone default/shop eu/copy", "eu/copy/app.yaml create")
		s.has("conf compare default/shop eu/copy", "app.yaml same")
		s.has("conf publish eu/copy/app.yaml port:91")
		s.has("conf compare default/shop eu/copy --diff", "app.yaml differs", "-port:90", "+port:91")
		out := filepath.Join(dir, "out")
		s.has("conf export "+out, "4 items as of revision")
		b, err := os.ReadFile(filepath.Join(out, "eu", "copy", "app.yaml"))
		require.NoError(t, err)
		require.Equal(t, "port:91", string(b))
		s.has("conf import "+out+" --dry-run", "eu/copy/app.yaml same")
		require.NoError(t, os.WriteFile(filepath.Join(out, "eu", "copy", "app.yaml"), []byte("port: 1"), 0o600))
		s.fails("conf import "+out, exit.Conflict, "eu/copy/app.yaml")
		s.has("conf import "+out+" --if-exists overwrite", "eu/copy/app.yaml change")
		zip := filepath.Join(dir, "x.zip")
		s.has("conf export "+zip+" --area eu --group copy", "1 item as of")
		s.has("conf import "+zip+" --area eu --group third", "eu/third/app.yaml create")
		s.fails("conf import "+filepath.Join(dir, "none"), exit.Usage, "none")

		s.has("conf group put shop --quote lib,other", "includes lib, other")
		s.has("conf group list", "shop lib,other")
		s.has("conf group delete shop", "deleted shop")
		s.has("conf scope put office --ip 10.0.0.0/8 --area eu", "ip in 10.0.0.0/8 use area eu")
		s.has("conf scope list", "office 0 ip in 10.0.0.0/8 eu")
		s.has("conf effective shop --ip 10.1.1.1", "in area eu")
		s.has("conf scope delete office", "deleted office")
		s.fails("conf scope put office --area eu", exit.Usage, "rule")
		s.has("conf watch shop -n 1 --client me", "group shop in area default")
		s.has("conf watch shop -n 1 -o json", `"content":"port:90"`)
		s.has("conf listeners", "CLIENT ADDRESS")
		s.has("conf delete eu/third/app.yaml --comment gone", "deleted yes")
		s.has("conf list eu/third --deleted", "eu/third/app.yaml - - deleted")
		s.has("__complete conf get eu/c", "eu/copy/app.yaml")
	})
}

// Usage errors of the area and config commands are distinguished from server errors, and say what is wrong.
func TestConfigAndAreaErrors(t *testing.T) {
	s := newShell(t)
	s.has("area create eu")
	s.has("area create north --parent eu")
	s.has("area move north --parent default", "parent default")
	s.fails("area move eu eu", exit.Conflict, "its own parent")
	s.fails("area move north", exit.Usage, "missing the new parent")
	s.fails("area move north eu --parent eu", exit.Usage, "either PARENT or --parent")
	s.fails("area move north eu --if-revision 1", exit.Conflict, "revision_mismatch")
	s.fails("area describe north cold --if-revision 1", exit.Conflict, "revision_mismatch")
	s.fails("area delete north --if-revision 1", exit.Conflict, "revision_mismatch")
	s.fails("area describe eu "+strings.Repeat("x", 5000), exit.Usage, "5000 bytes are over the limit of 256")
	for _, watch := range []string{"area watch", "conf watch shop", "kv watch a", "kv folder a/", "kv lock a --watch"} {
		s.fails(watch+" -n -1", exit.Usage, "--count")
	}

	s.has("conf publish default/shop/k one")
	s.fails("conf rollback default/shop/k", exit.Usage, `required flag(s) "to" not set; see nekoq config rollback --help`)
	s.fails("conf scope put office --ip 10.0.0.1", exit.Usage, "needs --area")
	s.fails("conf rollback default/shop/k --to 7", exit.NotFound, "no release 7")
	s.has("conf draft default/shop/k two")
	for _, change := range []string{"discard default/shop/k", "delete default/shop/k", "set default/shop/k --description x", "publish default/shop/k", "draft default/shop/k x"} {
		s.fails("conf "+change+" --if-revision 1", exit.Conflict, "revision_mismatch")
	}
	s.has("conf gray default/shop/k g new --percent 5 --priority 3", "priority 3")
	s.has("conf gray default/shop/k g --percent 10", "10 %", "priority 3")
	s.has("conf gray default/shop/k g --priority 0", "10 %", "priority 0")
	s.fails("conf gray-drop default/shop/k g --if-revision 1", exit.Conflict, "revision_mismatch")
	s.fails("conf gray-promote default/shop/k g --if-revision 1", exit.Conflict, "revision_mismatch")
	s.has("conf gray-promote default/shop/k g --comment enough", "release 2")
	s.has("conf history default/shop/k", "promote of g", "enough")

	s.fails("conf list nowhere", exit.NotFound, `area "nowhere" not found`)
	s.fails("conf listeners --area nowhere", exit.NotFound, "nowhere")
	s.fails("conf publish default/shop/k --type json", exit.Usage, "the draft keeps its type")
	s.fails("conf gray default/shop/k h x --percent NaN", exit.Usage, "0.01 to 100")
	s.fails("conf gray default/shop/k h x --percent 0", exit.Usage, "at least one of")
	s.fails("conf scope put office --area eu --ip 10.0.0.0/99", exit.Usage, "10.0.0.0/99")
	s.has("conf publish eu/shop/one 1", "text, 1 byte, publish by")
	s.fails("conf export "+t.TempDir()+" --area eu --group none", exit.NotFound, "eu/none has nothing")
	s.has("conf export "+t.TempDir()+" --area north", "0 items to ")

	empty := t.TempDir()
	s.fails("conf import "+empty, exit.Usage, "no item")
	s.fails("conf export "+filepath.Join(empty, "x.zip")+" --area nowhere", exit.NotFound, "nowhere")
	_, err := os.Stat(filepath.Join(empty, "x.zip"))
	require.ErrorIs(t, err, os.ErrNotExist)
}

// Without --file, a file's name would be published to all clients as the content.
func TestForgottenFileFlag(t *testing.T) {
	s := newShell(t)
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("notes", []byte("a note"), 0o600))
	for _, name := range []string{"notes", "missing.yaml"} {
		for _, command := range []string{"publish default/shop/k ", "draft default/shop/k ", "gray default/shop/k g --percent 5 "} {
			s.fails("conf "+command+name, exit.Usage, "--file "+name)
		}
	}
	s.has("conf publish default/shop/k --file notes")
	s.has("conf publish default/shop/v 1.2")
	s.has("kv put k notes", "revision", "--file notes") // a key may hold a name
}

// An archive that is too large for one request gets a complete dry run and is then imported in parts. The
// files of one item stay in the same part.
func TestImportInParts(t *testing.T) {
	s := newShell(t)
	conf := clientOf(t, s.sw).Conf()
	files := []client.ConfFile{
		{Name: "default/shop/a", Bytes: []byte("1")},
		{Name: "_more/default/shop/c/draft", Bytes: []byte("new")},
		{Name: "default/shop/b", Bytes: bytes.Repeat([]byte("x"), 100)},
		{Name: "default/shop/c", Bytes: []byte("3")},
		{Name: "default/shop/d", Bytes: []byte("4")},
		{Name: "nekoq.json", Bytes: []byte("\ufeff" + `{"items":[{"area":"default","group":"shop","key":"c","parts":[{"kind":"draft"}]},{"area":"default","group":"shop","key":"b","description":"long"}]}`)},
	}
	parts, err := importer.Split(files, 2, 100)
	require.NoError(t, err)
	require.Len(t, parts, 3) // a and c; b, which is larger than a part; d

	var progress strings.Builder
	progressf := func(format string, args ...any) { fmt.Fprintf(&progress, format+"\n", args...) }
	_, err = importer.Import(t.Context(), conf, client.ConfImport{}, parts, progressf)
	require.NoError(t, err)
	require.Contains(t, progress.String(), "part 3 of 3 checked, items so far: 4\npart 1 of 3 imported, items so far: 2")
	s.has("conf get default/shop/c --info", "draft text, 3 bytes")
	s.has("conf get default/shop/b --info", "description long")

	// Nothing is imported if the dry run rejects a part. If a part fails later, the command reports what
	// was already imported.
	other, err := importer.Split([]client.ConfFile{{Name: "default/new/a"}, {Name: "default/shop/a", Bytes: []byte("2")}}, 1, 100)
	require.NoError(t, err)
	_, err = importer.Import(t.Context(), conf, client.ConfImport{}, other, progressf)
	require.ErrorContains(t, err, "already exists")
	s.fails("conf get default/new/a", exit.NotFound, "default/new/a")

	// Two parts with the same item pass the dry run, and the second then fails.
	first, err := importer.Zip([]client.ConfFile{{Name: "default/twice/a", Bytes: []byte("1")}, {Name: "default/twice/b"}})
	require.NoError(t, err)
	second, err := importer.Zip([]client.ConfFile{{Name: "default/twice/a", Bytes: []byte("2")}})
	require.NoError(t, err)
	_, err = importer.Import(t.Context(), conf, client.ConfImport{}, [][]byte{first, second}, progressf)
	require.ErrorContains(t, err, "items imported before the error: 2")
}

// The same verbs work in all command groups, and a typo gets a suggestion.
func TestAliasesAndSuggestions(t *testing.T) {
	s := newShell(t)
	for _, line := range []string{
		"kv put app/a 1", "kv list --prefix app/", "kv ls app/", "kv del app/a", "kv rm app/a", "kv delete --prefix app/",
		"id create orders", "id ls ord", "id list --prefix ord", "id rm orders",
		"area create eu", "area ls", "area tree", "area del eu", "conf publish default/a/k 1", "conf ls", "conf rm default/a/k",
	} {
		s.has(line)
	}
	for line, want := range map[string]string{
		"kv gt a":                      "did you mean nekoq kv get?",
		"kv set a b":                   "nekoq kv put",
		"conf put default/a/k 1":       "nekoq config publish",
		"id new orders":                "nekoq id create, or next?",
		"confg print":                  "did you mean nekoq config?",
		"status":                       "did you mean nekoq cluster status?",
		"login ann":                    "did you mean nekoq auth login?",
		"queue create a --ttl 1h":      "did you mean nekoq mq queues?",
		"users":                        "did you mean nekoq auth user?",
		"auth user add a --role b":     "did you mean nekoq auth user set?",
		"mq dlq redeliver a":           "did you mean nekoq mq dlq redrive?",
		"kv zebra":                     "see nekoq kv --help",
		"kv delete --prefx a":          "did you mean --prefix?",
		"conf publish a/b/c --zebra 1": "see nekoq config publish --help",
	} {
		s.fails(line, exit.Usage, want)
	}
}

func TestSearch(t *testing.T) {
	to := on(startNode(t))
	require.Equal(t, `$ nekoq kv put app/db/port 8080
revision N, version 1

$ nekoq search port --kinds keys,values
KIND  NAME  WHERE  CONTENTS
keys  app/db/port  -  -

$ nekoq search 80 --kinds keys,values
KIND  NAME  WHERE  CONTENTS
values  app/db/port  -  8080

$ nekoq search 81 --kinds keys,values
no results

$ nekoq search 80 --names --kinds values -o json
{
  "results": []
}

$ nekoq search x --kinds stars
nekoq: kinds: "stars" is not valid: want one or more of alerts, apps, areas, config, documents, generators, hosts, instances, jobs, keys, members, messages, pipelines, queues, services, settings, topics, values, separated by commas (invalid_argument)
[exit 2]

`, transcript(t, to, "kv put app/db/port 8080", "search port --kinds keys,values", "search 80 --kinds keys,values", "search 81 --kinds keys,values",
		"search 80 --names --kinds values -o json", "search x --kinds stars"))
}

func TestSecretShowsItsPlaintextSize(t *testing.T) {
	s := newShell(t)
	s.has("config publish default/g/s 0123456789 --secret")
	s.has("config history default/g/s", " 10 ")
}
