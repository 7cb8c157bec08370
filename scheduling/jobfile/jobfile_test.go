package jobfile_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"nekoq/scheduling/api"
	"nekoq/scheduling/jobfile"
	"nekoq/services/errs"
)

func TestParseReturnsTheDefinedJobs(t *testing.T) {
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("name: a\r\ndescription: |\r\n  ä\r\n")
	require.NoError(t, err)
	for _, c := range []struct{ file, text, want string }{
		{"a.yaml", "name: 007\nparams: {v: 1.10, d: 2026-12-01, b: True, n: no, h: 0x1F, e: , 404: 1e3}", `{"name":"007","params":{"v":"1.10","d":"2026-12-01","b":"True","n":"no","h":"0x1F","e":"","404":"1e3"}}`},
		{"a.json", `{"Name": "a", "description": "\ud83d\ude00\/` + "\u0085" + `", "params": {"v": 1.10}, "keep_runs": 1e2, "schedule": null}`, `{"name":"a","description":"😀/\u0085","params":{"v":"1.10"},"keep_runs":100}`},
		{"a.TOML", "[[jobs]]\nname = 'a'\n[jobs.params]\nv = 1.10\nd = 2026-12-01\n[[jobs.after]]\njob = 'x'\n[[jobs]]\nname = 'b'", `{"name":"a","params":{"v":"1.10","d":"2026-12-01"},"after":[{"job":"x"}]},{"name":"b"}`},
		{"-", "name = 'a'\nlimits = ['x', 'y']", `{"name":"a","limits":["x","y"]}`},
		{"-", "{\"name\": \"a\"}\n{\"name\": \"b\"}", `{"name":"a"},{"name":"b"}`},
		{"-", "\ufeff%YAML 1.2\n---\nname: a\n---\n---\n- name: b\n", `{"name":"a"},{"name":"b"}`},
		{"-", wide, `{"name":"a","description":"ä\n"}`},
		{"-", "name: a\nkeep_runs: 010\ntimeout: none", `{"name":"a","keep_runs":10,"timeout":"876000h0m0s"}`},
		{"-", "jobs: [{name: a}, {name: b, area: eu}]\narea: shop", `{"name":"a","area":"shop"},{"name":"b","area":"eu"}`},
		{"-", "base: &b {keep_runs: 5, on_lost: fail}\njobs: [{keep_runs: 7, <<: *b, name: a}]", `{"name":"a","keep_runs":7,"on_lost":"fail"}`},
	} {
		jobs, err := jobfile.Parse(c.file, []byte(c.text), nil)
		require.NoError(t, err, c.text)
		var want []api.NamedSpec
		require.NoError(t, json.Unmarshal([]byte("["+c.want+"]"), &want))
		require.Equal(t, want, jobfile.Specs(jobs), c.text)
	}
}

func TestTimesAreInTheZoneOfTheJob(t *testing.T) {
	for text, want := range map[string]string{
		"2026-12-01":                "2026-12-01T00:00:00+01:00",
		"2027-07-01 18:00":          "2027-07-01T18:00:00+02:00",
		"2027-10-31T02:30:00":       "2027-10-31T02:30:00+02:00", // the first of two
		"2027-03-28 03:00:00.5":     "2027-03-28T03:00:00.5+02:00",
		"2026-12-01t18:00:00z":      "2026-12-01T18:00:00Z",
		"2026-12-1 8:00:00 -5":      "2026-12-01T08:00:00-05:00",
		"2026-12-01T18:00:00+05:30": "2026-12-01T18:00:00+05:30",
	} {
		jobs, err := jobfile.Parse("-", []byte("name: a\nschedule:\n  at: "+text+"\n  zone: Europe/Berlin"), nil)
		require.NoError(t, err, text)
		require.Equal(t, want, jobs[0].Schedule.At.Format(time.RFC3339Nano))
	}
}

func TestErrorsNameFileLineAndField(t *testing.T) {
	bomb := "x-0: &a0 [a, a]\n"
	for i := range 40 {
		bomb += fmt.Sprintf("x-%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for _, c := range []struct{ file, text, want string }{
		{"a.yaml", "jobs:\n- name: a\n  schedule: {every: 1 day}", `a.yaml: line 3: schedule.every: "1 day" is not valid`},
		{"a.yaml", "name: a\nretries: 3", "line 2: retries: unknown field"},
		{"a.yaml", "name: a\ntimeout: 0", "line 2: timeout: \"0\" is not valid: want a duration above 0, such as 30s, 15m or 24h, or none"},
		{"a.yaml", "name: a\nkeep_runs: 0", "line 2: keep_runs: \"0\" is not valid: want a whole number from 1 to 100000"},
		{"a.yaml", "name: a\nschedule: {zone: Europe/Berlin, at: 2027-03-28 02:30}", "a clock change skips"},
		{"a.yaml", "name: a\nlimits:\n- x\n- ~", "line 4: limits[1]: ~ means no value"},
		{"a.yaml", "name: a\nName: b", "line 2: name: already set in line 1"},
		{"a.yaml", "name: a\nparams:\n  x: 1\n  x: 2", `line 4: duplicate key "x"`},
		{"a.yaml", "name: a\ndescription: !env HOME", "line 2: the tag !env"},
		{"a.yaml", "name: a\ndescription: {{.Job}}", "line 2: a key must be a string; quote"},
		{"a.yaml", "jobs: [{name: a}]\nschedule: {every: 5m}", "line 2: schedule: only area"},
		{"a.yaml", "jobs: [{name: a}]\ndefaults: &unused {timeout: 5m}", "line 2: defaults: only area"},
		{"a.yaml", "name: a\n---\ntimeout: 5m", "line 3: name: missing"},
		{"a.yaml", "area: eu\nname: two words", `line 2: name: "two words" is not valid`},
		{"a.yaml", "apiVersion: batch/v1", "job import"},
		{"a.yaml", "x-a: &a [*a]", "its own anchor"},
		{"a.yaml", bomb, "aliases expanded"},
		{"a.yaml", "# nothing", "contains no job"},
		{"a.yaml", "\xff\xfen\x00a", "invalid UTF-16"},
		{"a.json", "{\"name\": \"a\",\n\"name\": \"b\"}", `line 2: duplicate key "name"`},
		{"a.json", "[\n{\"name\": \"a\",\n \"limits\": \"x\"}]", "a.json: line 3: limits: want a list"},
		{"a.json", "{\n\"name\": \"a", "a.json: line 2"},
		{"a.toml", "name = 'a'\n\n[retry]\nmost = 1.5", "a.toml: line 4: retry.most"},
	} {
		_, err := jobfile.Parse(c.file, []byte(c.text), nil)
		require.ErrorContains(t, err, c.want, c.text)
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err))
	}
}

// fill sets every field, so that a new one of a type without a decoder fails the test.
func fill(v reflect.Value, text string) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), text)
	case reflect.Struct:
		if at, ok := v.Addr().Interface().(*time.Time); ok {
			*at = time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
			return
		}
		for i := range v.NumField() {
			fill(v.Field(i), text)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), text)
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{text: text}))
	case reflect.String:
		v.SetString(text)
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.SetInt(7)
	}
}

func TestExportIsReadBack(t *testing.T) {
	for _, text := range []string{"a", "null", "~", "1.10", "2026-12-01", "<<", "{{.Job}}", "a\n\n", "\n a", "\ta\nb", "a \r\nb", "a\u0085b\u2028\x7f", "😀: #"} {
		jobs := make([]api.NamedSpec, 1)
		fill(reflect.ValueOf(&jobs[0]).Elem(), text)
		jobs[0].Name, jobs[0].Timeout = "a", api.NoTimeout

		file, err := jobfile.YAML(jobs)
		require.NoError(t, err)
		require.Contains(t, file, "timeout: none")
		got, err := jobfile.Parse("a.yaml", []byte(file), nil)
		require.NoError(t, err, file)
		require.Equal(t, jobs, jobfile.Specs(got), file)
	}
}

// tree creates files and, for contents that begin with "-> ", links.
func tree(t *testing.T, files map[string]string) string {
	root := t.TempDir()
	for name, content := range files {
		path := filepath.Join(root, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		if to, isLink := strings.CutPrefix(content, "-> "); isLink {
			require.NoError(t, os.Symlink(to, path))
		} else {
			require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		}
	}
	return root
}

func TestDirectoriesAreReadWhole(t *testing.T) {
	root := tree(t, map[string]string{
		"current": "-> jobs", "shared/d.json": `{"name": "d"}`,
		"jobs/..2026_12_01/a.yaml": "name: a", "jobs/..data": "-> ..2026_12_01", "jobs/a.yaml": "-> ..data/a.yaml",
		"jobs/sub/B.YML": "name: b", "jobs/sub/loop": "-> ..", "jobs/again.yaml": "-> sub/B.YML", "jobs/more": "-> ../shared",
		"jobs/.c.yaml": "name: c", "jobs/.#a.yaml": "-> editor", "jobs/._a.yaml": "\x00\x05", "jobs/.gitlab-ci.yml": "stages: [test]", "jobs/README": "",
	})
	in, err := jobfile.Read([]string{filepath.Join(root, "current"), filepath.Join(root, "shared")}, nil, nil)
	require.NoError(t, err)

	var names []string
	for _, job := range in.Jobs {
		names = append(names, job.Name)
	}
	require.ElementsMatch(t, []string{"a", "b", "c", "d"}, names)
	require.Equal(t, []string{filepath.Join(root, "current/.gitlab-ci.yml"), filepath.Join(root, "current/README")}, in.Skipped)
}

func TestPartlyReadInputIsAnError(t *testing.T) {
	for _, c := range []struct{ name, content, want string }{
		{"jobs/b.yaml", "-> gone", "cannot be followed"},
		{"jobs/more", "-> more", "cannot be followed"},
		{"jobs/up", "-> ..", "is a loop"},
		{"jobs/b.yaml", "", "b.yaml contains no job"},
		{"jobs/b.yaml", "-> " + os.DevNull, "not a regular file"},
		{"jobs/.b.yaml", "name: b\ntarget: [", ".b.yaml"},
		{"jobs/b.yaml", "\nname: a", "b.yaml: line 2: name: duplicate job default/a"},
	} {
		root := tree(t, map[string]string{"jobs/a.yaml": "name: a", c.name: c.content})
		_, err := jobfile.Read([]string{filepath.Join(root, "jobs")}, nil, nil)
		require.ErrorContains(t, err, c.want, c)
	}

	_, err := jobfile.Read([]string{"-", t.TempDir()}, strings.NewReader("name: a"), nil)
	require.ErrorContains(t, err, "contains no job")
	_, err = jobfile.Read([]string{"/dev/zero"}, nil, nil)
	require.ErrorContains(t, err, "larger than the limit")
}
