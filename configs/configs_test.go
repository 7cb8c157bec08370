package configs

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/pelletier/go-toml/v2"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/seal"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// golden compares got with a file, or rewrites it with -update.
func golden(t *testing.T, path, got string) {
	t.Helper()
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	if string(want) == got {
		return
	}
	old, now := strings.Split(string(want), "\n"), strings.Split(got, "\n")
	i := 0
	for i < min(len(old), len(now)) && old[i] == now[i] {
		i++
	}
	at := func(lines []string) string {
		if i < len(lines) {
			return lines[i]
		}
		return "(end)"
	}
	t.Fatalf("%s differs at line %d:\n  file: %s\n  now:  %s\nrun make fix-golden if the change is meant", path, i+1, at(old), at(now))
}

func write(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "nekoq.toml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

func problems(t *testing.T, src Source) []string {
	t.Helper()
	_, err := Load(src)
	list, ok := errors.AsType[Problems](err)
	require.True(t, ok, "%v", err)
	var out []string
	for _, p := range list {
		out = append(out, p.Err.Message)
	}
	return out
}

func TestEveryKeyIsDocumentedAndCanBeSet(t *testing.T) {
	for _, s := range schema {
		if s.name != "" {
			require.NotEmpty(t, s.doc, "[%s]", s.name)
		}
		require.LessOrEqual(t, len(s.fields), 41, "[%s] is full; add a section", s.name)
		for _, f := range s.fields {
			require.NotEmpty(t, f.doc, f.key)
			require.NotEmpty(t, describeType(f.typ), f.key)
			require.Regexp(t, regexp.MustCompile(`^[a-z][a-z0-9_]*(\.[a-z][a-z0-9_]*)*$`), f.key)
			require.NotContains(t, f.key, "__", "the environment could not name it")
		}
	}
}

func TestDefaultsAreValid(t *testing.T) {
	l, err := Load(Source{})
	require.NoError(t, err)
	require.Equal(t, ModeLocalSwitch, l.Mode)
	require.Equal(t, "local", l.Node.ID)
	require.Equal(t, "default", l.Origin("http.listen"))
	require.Empty(t, l.Warnings())
	require.NoError(t, Default().Validate())
	bad := Default()
	bad.Node.ID, bad.HTTP.MaxWait = "", -1
	require.Len(t, bad.Validate(), 2)
}

func TestLaterLayersWin(t *testing.T) {
	file := write(t, "[http]\nlisten = '127.0.0.1:1'\nmax_wait = '1m'\npprof = true\n[state]\nflush_bytes = 1_048_576\n")
	l, err := Load(Source{
		File:    file,
		Environ: []string{"NEKOQ_HTTP__LISTEN=127.0.0.1:2", "NEKOQ_HTTP__MAX_WAIT=2m", "PATH=/bin", "NEKOQ_ENDPOINTS=x", "NEKOQ_URL=x", "NEKOQ_BIN=x", "NEKOQ_PORT_9310_TCP=y", "NEKOQ_SERVICE_HOST=z"},
		Set:     []string{"http.listen=127.0.0.1:3", "cluster.join=a:1, b:2", `cluster.peers=["n1=a:1","n2=b:2"]`},
		Flags:   []Flag{{"--data-dir", "node.data_dir", "/x"}},
	})
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1:3", l.HTTP.Listen)
	require.Equal(t, 2*time.Minute, l.HTTP.MaxWait)
	require.True(t, l.HTTP.Pprof)
	require.Equal(t, int64(1<<20), l.State.FlushBytes)
	require.Equal(t, []string{"a:1", "b:2"}, l.Cluster.Peer.Join)
	require.Equal(t, []string{"n1=a:1", "n2=b:2"}, l.Cluster.Peer.Peers)
	require.Equal(t, "/x", l.Node.DataDir)
	for key, want := range map[string]string{
		"http.listen": "--set", "http.max_wait": "env:NEKOQ_HTTP__MAX_WAIT", "http.pprof": "file:" + file,
		"node.data_dir": "--data-dir", "mode": "default",
	} {
		require.Equal(t, want, l.Origin(key), key)
	}
}

func TestAllErrorsAreReportedSorted(t *testing.T) {
	file := write(t, `
mode = "clutser"
colour = "red"
http = { listn = "x", max_body_bytes = "big", gzip = 1 }
[htp]
listen = "y"
[node.id]
a = 1
`)
	require.Equal(t, []string{
		`unknown setting colour; did you mean mode?`,
		`unknown setting htp.listen; did you mean http.listen?`,
		`http.gzip: "1" is not valid: want true or false`,
		`unknown setting http.listn; did you mean http.listen?`,
		`http.max_body_bytes: "big" is not valid: want a whole number`,
		`http.max_wait: "5" is not valid: want a duration such as 30s, 1m30s or 7d`,
		`mode: "clutser" is not valid: want localswitch or cluster`,
		`unknown setting node.id.a; did you mean node.id?`,
	}, problems(t, Source{File: file, Set: []string{"http.max_wait=5"}}))
}

func TestErrorsInEnvironmentAndFlags(t *testing.T) {
	require.Equal(t, []string{
		`--set "novalue": want key=value, such as http.listen=127.0.0.1:9310`,
		`NEKOQ_HTTP is a section, not a key`,
		`unknown setting NEKOQ_HTTP__LISTN; did you mean NEKOQ_HTTP__LISTEN?`,
		`unknown setting NEKOQ_HTTP_LISTEN; did you mean NEKOQ_HTTP__LISTEN?`,
		`unknown setting NEKOQ_MODUS; did you mean NEKOQ_MODE?`,
		`state.flush_bytes: "1.5" is not valid: want a whole number`,
	}, problems(t, Source{
		Environ: []string{"NEKOQ_HTTP__LISTN=a", "NEKOQ_HTTP_LISTEN=a", "NEKOQ_MODUS=a", "NEKOQ_HTTP=a", "NEKOQ_STATE__FLUSH_BYTES=1.5"},
		Set:     []string{"novalue"},
	}))
	_, err := Load(Source{Environ: []string{"NEKOQ_HTTP__GZIP=maybe"}, Set: []string{"mode=x"}})
	require.EqualError(t, err, `2 errors in the configuration:
  http.gzip: "maybe" is not valid: want true or false (env:NEKOQ_HTTP__GZIP)
  mode: "x" is not valid: want localswitch or cluster (--set)`)
	require.True(t, errs.Has(err, errs.InvalidArgument))
}

func TestFilesThatCannotBeRead(t *testing.T) {
	require.Contains(t, problems(t, Source{File: "/does/not/exist.toml"})[0], "cannot read configuration file /does/not/exist.toml: no such file")
	broken := write(t, "mode = \"cluster\"\nhttp = [\n")
	require.Contains(t, problems(t, Source{File: broken})[0], broken+":")
	require.Contains(t, problems(t, Source{File: write(t, "mode='a'\nmode='b'\n")})[0], "is not valid TOML")
	_, err := Load(Source{File: write(t, "[http]\n[node]\n")})
	require.NoError(t, err, "empty sections are fine")
	require.Contains(t, problems(t, Source{File: write(t, "[[http]]\nlisten='x'\n")})[0], "http is a section")
}

func TestRulesBetweenSections(t *testing.T) {
	cluster := []string{"mode=cluster", "insecure=true", "node.id=n1", "cluster.peers=n1=127.0.0.1:9311,n2=127.0.0.1:9321"}
	for name, tc := range map[string]struct {
		set  []string
		want []string // "" parts of messages
	}{
		"cluster without anything": {[]string{"mode=cluster", "node.data_dir="}, []string{
			"node.data_dir: cluster mode requires", "node.id: cluster mode requires",
		}},
		"a secure node has joined already":    {[]string{"mode=cluster", "node.id=n4"}, nil},
		"insecure without anything":           {[]string{"mode=cluster", "insecure=true", "node.id=n1"}, []string{"cluster.peers: cluster mode requires"}},
		"good cluster":                        {cluster, nil},
		"join is enough":                      {[]string{"mode=cluster", "insecure=true", "node.id=n4", "cluster.join=127.0.0.1:9321"}, nil},
		"own id not in list":                  {append(cluster, "node.id=n3"), []string{"cluster.peers:"}},
		"bad own id":                          {append(cluster, "node.id=N 3", "cluster.peers=", "cluster.join=127.0.0.1:9321"), []string{"node.id:"}},
		"bad peer":                            {append(cluster, "cluster.peers=n1"), []string{"cluster.peers[0]:"}},
		"raft":                                {append(cluster, "cluster.log_store=x"), []string{"cluster.log_store:"}},
		"advertise of every interface":        {append(cluster, "node.advertise=0.0.0.0", "cluster.listen=127.0.0.1:9311"), []string{"node.advertise:"}},
		"own id not in list of a LocalSwitch": {[]string{"cluster.peers=n1=127.0.0.1:9311"}, nil},
		"no mode":                             {[]string{"mode=x", "http.listen=0.0.0.0:1"}, []string{"mode:"}},
		"same port":                           {[]string{"http.listen=127.0.0.1:9313"}, []string{"native.listen: \"127.0.0.1:9313\" is not valid: want a different port from http.listen"}},
		"same port, any host": {
			append(cluster, "http.listen=:9311"),
			[]string{"cluster.listen: \"127.0.0.1:9311\" is not valid: want a different port from http.listen"},
		},
		"free ports":     {[]string{"http.listen=127.0.0.1:0", "native.listen=localhost:0"}, nil},
		"loopback":       {[]string{"http.listen=0.0.0.0:1", "native.listen=:2"}, []string{"http.listen: \"0.0.0.0:1\" is not valid: want a loopback", "native.listen:"}},
		"no port":        {[]string{"native.listen=127.0.0.1"}, []string{"native.listen:"}},
		"auth":           {[]string{"auth.session_ttl=1s"}, []string{"auth.session_ttl:"}},
		"advertise":      {[]string{"node.advertise=host:1"}, []string{"node.advertise:"}},
		"advertise ipv6": {[]string{"node.advertise=::1"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := Load(Source{Set: tc.set})
			if tc.want == nil {
				require.NoError(t, err)
				require.Equal(t, l.Insecure, len(l.Warnings()) == 1)
				return
			}
			got := problems(t, Source{Set: tc.set})
			require.Len(t, got, len(tc.want), "%q", got)
			for i, w := range tc.want {
				require.Contains(t, got[i], w)
			}
		})
	}
}

func TestErrorsNameTheirSectionOnce(t *testing.T) {
	got := problems(t, Source{Set: []string{"portal.files=" + t.TempDir()}})
	require.Contains(t, got[0], "portal.files = ")
	require.NotContains(t, got[0], "portal.portal")
}

func TestAdvertisedAddresses(t *testing.T) {
	l, err := Load(Source{Set: []string{"node.advertise=db1.example"}})
	require.NoError(t, err)
	require.Equal(t, "db1.example:9310", l.HTTPAdvertise())
	require.Equal(t, "db1.example:9313", l.NativeAdvertise())
	require.Equal(t, "db1.example:9311", l.Cluster.Peer.Advertise)
	l, err = Load(Source{Set: []string{"cluster.advertise=other:1"}})
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1:9313", l.NativeAdvertise())
	require.Equal(t, "other:1", l.Cluster.Peer.Advertise)
}

func TestSecretsAreHidden(t *testing.T) {
	key := seal.NewKey().Format()
	l, err := Load(Source{Set: []string{"secrets.key=" + key}})
	require.NoError(t, err)
	require.Equal(t, key, l.Secrets.Key)
	var out bytes.Buffer
	require.NoError(t, l.Print(&out, true))
	require.NotContains(t, out.String(), key)
	require.Contains(t, out.String(), `key = "(hidden)" # --set`)
	for _, bad := range []string{"['s3cret']", "'s3cret'"} {
		_, err = Load(Source{File: write(t, "[secrets]\nkey = "+bad)})
		require.ErrorContains(t, err, "secrets.key")
		require.NotContains(t, err.Error(), "s3cret")
	}
}

// An empty secret, for example from an unset variable, prevents the start.
func TestEmptySecretsAreRejected(t *testing.T) {
	for _, src := range []Source{
		{Environ: []string{"NEKOQ_SECRETS__KEY="}}, {Set: []string{"secrets.key="}}, {File: write(t, "[secrets]\nkey = ''")},
	} {
		_, err := Load(src)
		require.ErrorContains(t, err, "the secret must not be empty")
	}
}

// Loading the printed configuration yields the same configuration.
func TestPrintIsTOMLThatLoads(t *testing.T) {
	for _, origin := range []bool{false, true} {
		l, err := Load(Source{Set: []string{`node.data_dir=a "b" \c`, "cluster.join=x:1,y:2", "http.max_wait=1h30m"}})
		require.NoError(t, err)
		var out bytes.Buffer
		require.NoError(t, l.Print(&out, origin))
		var doc map[string]any
		require.NoError(t, toml.Unmarshal(out.Bytes(), &doc))
		wide := []byte{0xff, 0xfe} // as PowerShell's > saves it
		for _, u := range utf16.Encode([]rune(out.String())) {
			wide = append(wide, byte(u), byte(u>>8))
		}
		for _, file := range []string{out.String(), "\ufeff" + out.String(), string(wide)} {
			again, err := Load(Source{File: write(t, file)})
			require.NoError(t, err)
			require.Equal(t, l.Config, again.Config)
		}
		require.Contains(t, out.String(), `max_wait = "1h30m"`)
	}
}

func TestReferenceAndPrintAgree(t *testing.T) {
	var ref, printed bytes.Buffer
	require.NoError(t, WriteReference(&ref))
	golden(t, filepath.Join("..", "docs", "reference", "settings.md"), ref.String())
	require.NoError(t, (&Loaded{Config: Default()}).Print(&printed, false))
	golden(t, filepath.Join("testdata", "print.toml"), printed.String())
	for _, key := range Keys() {
		f := fieldsByKey[key]
		value := (&Loaded{Config: Default()}).displayValue(f)
		require.Contains(t, ref.String(), fmt.Sprintf("| `%s` | %s | `%s` |", key, typeName(f.typ), value))
		_, name, _ := cutLast(key)
		require.Contains(t, printed.String(), name+" = "+value+"\n")
	}
}

func TestSamples(t *testing.T) {
	ports := map[string]string{}
	for _, name := range []string{"localswitch", "n1", "n2", "n3"} {
		l, err := Load(Source{File: filepath.Join("samples", name+".toml"), Flags: []Flag{{"--insecure", "insecure", "true"}}})
		require.NoError(t, err, name)
		if name == "localswitch" {
			require.Equal(t, ModeLocalSwitch, l.Mode)
			continue
		}
		require.Equal(t, name, l.Node.ID)
		require.Len(t, l.Cluster.Peer.Peers, 3)
		require.Contains(t, l.Cluster.Peer.Peers, name+"="+l.Cluster.Peer.Listen)
		used := map[string]string{"node.data_dir": l.Node.DataDir}
		for _, d := range l.openListeners() {
			used[d.key] = l.ListenAddress(d.key)
		}
		for key, value := range used {
			require.Empty(t, ports[value], "%s is used by %s too", value, ports[value])
			ports[value] = name + " " + key
		}
	}
}

func TestNearestKey(t *testing.T) {
	for in, want := range map[string]string{
		"http.lsiten": "http.listen", "listen": "http.listen", "cluster.peer": "cluster.peers",
		"node.datadir": "node.data_dir", "insecrue": "insecure", "servces.numgen": "services.numgen",
	} {
		require.Equal(t, want, nearestKey(in), in)
	}
}

// FuzzLayers: no input makes the loader panic, and every mistake names itself.
func FuzzLayers(f *testing.F) {
	f.Add("mode = 'cluster'", "NEKOQ_HTTP__LISTEN=a", "http.gzip=true")
	f.Add("[cluster]\npeers = [1, 'a']", "NEKOQ_=", "=")
	f.Add("http = 1", "NEKOQ___=x", "cluster.peers=[")
	f.Fuzz(func(t *testing.T, file, env, set string) {
		path := filepath.Join(t.TempDir(), "f.toml")
		if os.WriteFile(path, []byte(file), 0o644) != nil {
			return
		}
		l, err := Load(Source{File: path, Environ: []string{env}, Set: []string{set}})
		if err != nil && strings.TrimSpace(err.Error()) == "" {
			t.Fatal("an error without words")
		}
		if err := l.Print(&bytes.Buffer{}, true); err != nil {
			t.Fatal(err)
		}
	})
}

// Each setting has its value and origin, and secrets are hidden.
func TestListReportsOrigins(t *testing.T) {
	file := filepath.Join(t.TempDir(), "n1.toml")
	require.NoError(t, os.WriteFile(file, []byte("[secrets]\nkey = \""+seal.NewKey().Format()+"\"\n"), 0o600))
	loaded, err := Load(Source{
		File: file, Environ: []string{"NEKOQ_HTTP__MAX_WAIT=7s"}, Set: []string{"numgen.max_batch=50"},
		Flags: []Flag{{Name: "--data-dir", Key: "node.data_dir", Value: "d"}},
	})
	require.NoError(t, err)
	loaded.Native.Listen = "127.0.0.1:1" // by the program that has it inside

	got := map[string]Setting{}
	for _, s := range loaded.List() {
		require.NotEmpty(t, s.Text, s.Key)
		got[s.Key] = s
	}
	for key, want := range map[string][3]string{
		"secrets.key":      {`"(hidden)"`, FromFile, file},
		"http.max_wait":    {`"7s"`, FromEnvironment, "NEKOQ_HTTP__MAX_WAIT"},
		"numgen.max_batch": {"50", FromFlag, "--set"},
		"node.data_dir":    {`"d"`, FromFlag, "--data-dir"},
		"native.listen":    {`"127.0.0.1:1"`, FromDerived, ""},
		"mode":             {`"localswitch"`, FromDefault, ""},
	} {
		s := got[key]
		require.Equal(t, want, [3]string{s.Value, s.Origin, s.Source}, key)
	}
	require.True(t, got["http.max_wait"].Live)
	require.Equal(t, `"127.0.0.1:9313"`, got["native.listen"].Default)
}
