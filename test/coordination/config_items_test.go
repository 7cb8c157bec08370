package coordination

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/localswitch"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// configFixture is a whole NekoQ with a tree of areas three deep.
type configFixture struct {
	t    *testing.T
	sw   *localswitch.Switch
	conf client.Conf
	ctx  context.Context
}

func startConfig(t *testing.T) *configFixture {
	t.Helper()
	return newConfigFixture(t, startSwitch(t))
}

func newConfigFixture(t *testing.T, sw *localswitch.Switch) *configFixture {
	t.Helper()
	ctx := wait.Context(t)
	f := &configFixture{t: t, sw: sw, conf: sw.Client().Conf(), ctx: ctx}
	for _, a := range [][2]string{{"eu", "default"}, {"north", "eu"}} {
		if _, err := sw.Client().Areas().Create(ctx, a[0], a[1], ""); err != nil {
			t.Fatal(err)
		}
	}
	return f
}

// at reads area/group/key.
func at(path string) client.ConfAddress {
	p := strings.SplitN(path, "/", 3)
	return client.ConfAddress{Area: p[0], Group: p[1], Key: p[2]}
}

// forcePublish publishes a content even if it has a broken reference.
func (f *configFixture) forcePublish(path, content string) {
	f.t.Helper()
	_, err := f.conf.Force().Publish(f.ctx, client.ConfPublish{Address: at(path), Bytes: []byte(content)})
	f.ok(err)
}

func (f *configFixture) publish(path, content string) client.ConfItem {
	f.t.Helper()
	it, err := f.tryPublish(path, content)
	if err != nil {
		f.t.Fatal(err)
	}
	return it
}

func (f *configFixture) tryPublish(path, content string) (client.ConfItem, error) {
	return f.conf.Publish(f.ctx, client.ConfPublish{Address: at(path), Bytes: []byte(content)})
}

func (f *configFixture) ok(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *configFixture) requireRejected(err error, code errs.Code, text string) {
	f.t.Helper()
	if !errs.Has(err, code) || !strings.Contains(err.Error(), text) {
		f.t.Fatalf("%v, want %s with %q", err, code, text)
	}
}

// requireEffective checks a client's effective configuration, given as ordered key=content pairs.
func (f *configFixture) requireEffective(q client.ConfQuery, want string) client.ConfEffective {
	f.t.Helper()
	e, err := f.conf.GetAll(f.ctx, q)
	f.ok(err)
	var got []string
	for _, v := range e.Values {
		got = append(got, v.Key+"="+string(v.Bytes))
	}
	if s := strings.Join(got, " "); s != want {
		f.t.Fatalf("%+v gets %q, want %q", q, s, want)
	}
	return e
}

func TestInheritanceShowsItsOrigin(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		f.publish("default/app/a", "top")
		f.publish("default/app/b", "top")
		f.publish("eu/app/b", "eu")
		f.publish("north/app/c", "north")
		e := f.requireEffective(client.ConfQuery{Area: "north", Group: "app"}, "a=top b=eu c=north")
		if o := e.Values[1].Origin; o.Area != "eu" || o.Via != "own" || o.Release != 1 || e.Values[1].Revision == 0 {
			t.Fatalf("%+v", o)
		}
		f.requireEffective(client.ConfQuery{Area: "eu", Group: "app"}, "a=top b=eu")
		f.requireEffective(client.ConfQuery{Group: "app"}, "a=top b=top")
		if v, err := f.conf.Get(f.ctx, "north", "app", "b"); err != nil || v.Text() != "eu" {
			t.Fatal(v, err)
		}
		_, err := f.conf.Get(f.ctx, "north", "app", "zz")
		f.requireRejected(err, errs.NotFound, "zz")
		_, err = f.conf.GetAll(f.ctx, client.ConfQuery{Area: "nowhere", Group: "app"})
		f.requireRejected(err, errs.NotFound, "nowhere")
		// A move of the area changes what is inherited.
		to := "default"
		_, err = f.sw.Client().Areas().Update(f.ctx, client.AreaChanges{Name: "north", Parent: &to})
		f.ok(err)
		f.requireEffective(client.ConfQuery{Area: "north", Group: "app"}, "a=top b=top c=north")
		f.requireRejected(f.sw.Client().Areas().Delete(f.ctx, "north"), errs.Conflict, "config items")
		_, err = f.conf.Delete(f.ctx, at("north/app/c"), "")
		f.ok(err)
		f.ok(f.sw.Client().Areas().Delete(f.ctx, "north"))
	})
}

// A request with the current version returns no values, and drafts are invisible until published.
// Releases appear in the history and can be rolled back.
func TestDraftPublishHistoryRollback(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		a := at("default/app/k")
		_, err := f.conf.Draft(f.ctx, client.ConfWrite{Address: a, Bytes: []byte("one"), Comment: "first"})
		f.ok(err)
		e := f.requireEffective(client.ConfQuery{Group: "app"}, "")
		it, err := f.conf.Publish(f.ctx, client.ConfPublish{Address: a})
		f.ok(err)
		if it.Draft != nil || it.Release.Number != 1 || it.Release.Comment != "first" {
			t.Fatalf("%+v", it)
		}
		now := f.requireEffective(client.ConfQuery{Group: "app", Hash: e.Hash}, "k=one")
		same := f.requireEffective(client.ConfQuery{Group: "app", Hash: now.Hash}, "")
		if !now.Changed || same.Changed || same.Hash != now.Hash {
			t.Fatalf("%+v then %+v", now, same)
		}
		f.publish("default/app/k", "two\nlines")
		d, err := f.conf.Diff(f.ctx, a, "1", "release")
		f.ok(err)
		if d.Equal || !strings.Contains(d.Unified, "-one") || !strings.Contains(d.Unified, "+two") {
			t.Fatal(d.Unified)
		}
		_, err = f.conf.Rollback(f.ctx, client.ConfRollback{Address: a, Number: 1, Comment: "two was bad"})
		f.ok(err)
		f.requireEffective(client.ConfQuery{Group: "app"}, "k=one")
		_, err = f.conf.Delete(f.ctx, a, "no use")
		f.ok(err)
		f.requireEffective(client.ConfQuery{Group: "app"}, "")
		h, err := f.conf.History(f.ctx, a, 0)
		f.ok(err)
		var got []string
		for _, r := range h {
			got = append(got, r.By+":"+r.Comment)
			if (r.Actor != "native:anonymous" && r.Actor != "native:go-client") || r.Time.IsZero() || r.Revision == 0 {
				t.Fatalf("%+v", r)
			}
		}
		if s := strings.Join(got, " "); s != "delete:no use rollback:two was bad publish: publish:first" {
			t.Fatal(s)
		}
		_, err = f.conf.Rollback(f.ctx, client.ConfRollback{Address: a, Number: 2})
		f.ok(err)
		f.requireEffective(client.ConfQuery{Group: "app"}, "k=two\nlines")
		c, err := f.conf.Item(f.ctx, a, "1")
		f.ok(err)
		if string(c.Bytes) != "one" {
			t.Fatalf("%+v", c)
		}
		_, err = f.conf.Item(f.ctx, a, "draft")
		f.requireRejected(err, errs.NotFound, "draft")
		_, err = f.conf.Item(f.ctx, a, "nonsense")
		f.requireRejected(err, errs.InvalidArgument, "which:")
		_, err = f.conf.Diff(f.ctx, a, "1", "nonsense")
		f.requireRejected(err, errs.InvalidArgument, "to:")
		_, err = f.conf.Diff(f.ctx, a, "draft", "1")
		f.requireRejected(err, errs.NotFound, "from:")
	})
}

func TestContentsAreValidated(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		for path, content := range map[string]string{
			"default/app/a.json": `{"a":1,}`, "default/app/a.yaml": "a: [1", "default/app/a.toml": "a = ", "default/app/a.properties": "a=\\u12",
			"default/app/b.json": `{"a":1} x`, "default/app/text": "\xff",
		} {
			_, err := f.tryPublish(path, content)
			f.requireRejected(err, errs.InvalidArgument, "content")
		}
		for path, content := range map[string]string{
			"default/app/a.json": `{"a":1}`, "default/app/a.yml": "a: 1\n---\nb: 2\n", "default/app/a.toml": "a = 1", "default/app/a.properties": "a=${b}\nb=1", "default/app/text": "{",
		} {
			f.publish(path, content)
		}
		_, err := f.conf.Draft(f.ctx, client.ConfWrite{Address: at("default/app/x"), Type: "xml", Bytes: []byte("x")})
		f.requireRejected(err, errs.InvalidArgument, "properties")
		for _, bad := range []client.ConfAddress{{Area: "a b", Group: "g", Key: "k"}, {Area: "eu", Group: "g/h", Key: "k"}, {Area: "eu", Group: "g", Key: ".."}, {Area: "eu", Group: "g"}} {
			_, err := f.conf.Draft(f.ctx, client.ConfWrite{Address: bad, Bytes: []byte("x")})
			f.requireRejected(err, errs.InvalidArgument, "want")
		}
		_, err = f.tryPublish("nowhere/app/k", "x")
		f.requireRejected(err, errs.NotFound, "nowhere")
		_, err = f.tryPublish("default/app/big", strings.Repeat("x", 10<<20+1))
		f.requireRejected(err, errs.TooLarge, "10485760")
		f.publish("default/big/big", strings.Repeat("x", 10<<20))
		if v, err := f.conf.Get(f.ctx, "", "big", "big"); err != nil || len(v.Bytes) != 10<<20 {
			t.Fatal(len(v.Bytes), err)
		}
	})
}

func TestSchema(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		f.publish("default/app/a.yaml", "port: 80")
		a := at("default/app/a.yaml")
		set := func(schema string) error {
			_, err := f.conf.Settings(f.ctx, client.ConfSettings{Address: a, Schema: &schema})
			return err
		}
		f.requireRejected(set(`{`), errs.InvalidArgument, "schema")
		f.requireRejected(set(`{"type":"nothing"}`), errs.InvalidArgument, "schema")
		external := filepath.Join(t.TempDir(), "schema.json")
		f.ok(os.WriteFile(external, []byte("{}"), 0o600))
		f.requireRejected(set(`{"$ref":"file://`+external+`"}`), errs.InvalidArgument, "external documents")
		f.requireRejected(set(`{"properties":{"port":{"type":"string"}}}`), errs.Conflict, "release")
		f.ok(set(`{"properties":{"port":{"type":"integer"}},"required":["port"]}`))
		_, err := f.tryPublish("default/app/a.yaml", "port: high")
		f.requireRejected(err, errs.InvalidArgument, "port")
		_, err = f.tryPublish("default/app/a.yaml", "host: x")
		f.requireRejected(err, errs.InvalidArgument, "port")
		f.publish("default/app/port", "8080")
		f.publish("default/app/a.yaml", "port: ${app/port}")
		f.requireEffective(client.ConfQuery{Group: "app", Key: "a.yaml"}, "a.yaml=port: 8080")
		f.ok(set(""))
		f.publish("default/app/a.yaml", "port: high")
	})
}

// A group's own keys override included ones, which override global ones. ${key@app:scope} is resolved,
// keys that begin with _ are hidden, read-only is enforced, and an IP rule selects the scope.
func TestConfigLayersReferencesAndScopes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		f.publish("default/global/a", "global")
		f.publish("default/global/b", "global")
		f.publish("default/global/c", "global")
		f.publish("default/lib/b", "lib")
		f.publish("default/lib/c", "lib")
		f.publish("default/app/c", "own")
		f.publish("default/app/_secret", "s3cret")
		f.publish("eu/app/_secret", "geheim")
		f.forcePublish("default/app/url", "x:${app/_secret} ${_secret@app:eu} ${HOME} $${app/c} ${app/nope}")
		_, err := f.conf.PutGroup(f.ctx, client.ConfGroup{Name: "app", Quotes: []string{"lib"}})
		f.ok(err)
		e := f.requireEffective(client.ConfQuery{Group: "app"}, "a=global b=lib c=own url=x:s3cret geheim ${HOME} ${app/c} ${app/nope}")
		if e.Values[0].Origin.Via != "global" || e.Values[1].Origin.Via != "quoted" || e.Values[2].Origin.Via != "own" {
			t.Fatalf("%+v", e.Values)
		}
		if p := e.Values[3].Problems; len(p) != 1 || !strings.Contains(p[0], "app/nope") {
			t.Fatal(p)
		}
		f.requireEffective(client.ConfQuery{Area: "north", Group: "app", Key: "url"}, "url=x:geheim geheim ${HOME} ${app/c} ${app/nope}")
		_, err = f.conf.Get(f.ctx, "", "app", "_secret")
		f.requireRejected(err, errs.NotFound, "_secret")

		_, err = f.conf.PutScope(f.ctx, client.ConfScope{Name: "eu-net", Rule: client.ConfRule{IPs: []string{"10.0.0.0/8"}}, Area: "eu"})
		f.ok(err)
		e = f.requireEffective(client.ConfQuery{Group: "app", Key: "url", IP: "10.1.2.3"}, "url=x:geheim geheim ${HOME} ${app/c} ${app/nope}")
		if e.Area != "eu" {
			t.Fatal(e.Area)
		}
		f.requireEffective(client.ConfQuery{Group: "app", Key: "url", IP: "11.1.2.3"}, "url=x:s3cret geheim ${HOME} ${app/c} ${app/nope}")
		f.publish("default/app/url", "names no area")
		f.requireRejected(f.sw.Client().Areas().Delete(f.ctx, "eu"), errs.Conflict, "child areas")

		yes := true
		_, err = f.conf.Settings(f.ctx, client.ConfSettings{Address: at("default/app/c"), ReadOnly: &yes})
		f.ok(err)
		_, err = f.tryPublish("default/app/c", "other")
		f.requireRejected(err, errs.FailedPrecond, "read-only")
	})
}

func TestInvalidReferences(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		_, err := f.tryPublish("default/app/a", "${app/a}")
		f.requireRejected(err, errs.InvalidArgument, "reference cycle")
		f.forcePublish("default/app/a", "${app/b}")
		_, err = f.tryPublish("default/app/b", "${a@app}")
		f.requireRejected(err, errs.InvalidArgument, "reference cycle")
		f.publish("default/app/b", "end")
		f.requireEffective(client.ConfQuery{Group: "app"}, "a=end b=end")
		// Moving an area cannot create a cycle either.
		_, err = f.sw.Client().Areas().Create(f.ctx, "south", "", "")
		f.ok(err)
		f.publish("default/other/x", "end")
		f.publish("south/other/x", "${app/a}")
		f.publish("eu/app/b", "${other/x}")
		under := "eu"
		_, err = f.sw.Client().Areas().Update(f.ctx, client.AreaChanges{Name: "south", Parent: &under})
		f.requireRejected(err, errs.InvalidArgument, "cycle")
		f.requireEffective(client.ConfQuery{Area: "south", Group: "app"}, "a=end b=end")
		prev := "leaf"
		for i := range 8 {
			name := "n" + string(rune('0'+i))
			f.publish("default/deep/"+name, prev)
			prev = "${deep/" + name + "}"
		}
		f.publish("default/deep/ok", prev)
		_, err = f.tryPublish("default/deep/more", "${deep/ok}")
		f.requireRejected(err, errs.InvalidArgument, "deeper")
		// References that double at each level hit the content size limit.
		f.publish("default/laugh/l0", strings.Repeat("ha", 1<<18))
		f.publish("default/laugh/l1", strings.Repeat("${laugh/l0}", 10))
		_, err = f.tryPublish("default/laugh/l2", strings.Repeat("${laugh/l1}", 10))
		f.requireRejected(err, errs.InvalidArgument, "larger")
		// Many contents of 5 MiB each hit the response size limit.
		for i := range 12 {
			f.publish("default/laugh/m"+strconv.Itoa(i), "${laugh/l1}")
		}
		_, err = f.conf.GetAll(f.ctx, client.ConfQuery{Group: "laugh"})
		f.requireRejected(err, errs.TooLarge, "request individual keys")
	})
}

// Both publish and import strip a byte order mark and convert UTF-16 to UTF-8.
func TestContentsAreStoredAsPlainText(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		wide := "\xff\xfep\x00o\x00r\x00t\x00:\x00 \x001\x00"
		f.publish("default/app/a.yaml", "\ufeffport: 1")
		f.publish("default/app/b.yaml", wide)
		out, err := f.conf.Import(f.ctx, client.ConfImport{Archive: zipped(t, "default/app/a.yaml", "port: 1", "default/app/c.yaml", wide, "default/app/d.toml", "\ufeffport = 1")})
		f.ok(err)
		if out.Steps[0].Did != "same" {
			t.Errorf("the same content without its mark is another: %+v", out.Steps)
		}
		f.requireEffective(client.ConfQuery{Group: "app"}, "a.yaml=port: 1 b.yaml=port: 1 c.yaml=port: 1 d.toml=port = 1")
		_, err = f.tryPublish("default/app/a.yaml", "name: Gr\xfc\xdfe")
		f.requireRejected(err, errs.InvalidArgument, "line 1, column 9")
	})
}

// JSON, and therefore a schema, allows only strings as keys.
func TestNumberKeysUnderASchema(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		schema := "\ufeff" + `{"properties": {"pages": {"patternProperties": {"^[0-9]{3}$": {"type": "string"}}, "additionalProperties": false}}}`
		f.publish("default/web/a.yaml", "pages:\n  404: lost.html\n")
		_, err := f.conf.Settings(f.ctx, client.ConfSettings{Address: at("default/web/a.yaml"), Schema: &schema})
		f.ok(err)
		_, err = f.tryPublish("default/web/a.yaml", "pages:\n  4: lost.html\n")
		f.requireRejected(err, errs.InvalidArgument, "4")
	})
}
