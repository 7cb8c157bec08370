package coordination

import (
	"archive/zip"
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"nekoq/client"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/warehouse/config"
	"nekoq/warehouse/config/api"
)

// A filter on a name that does not exist is an error, not an empty result.
func TestFiltersRejectUnknownNames(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		_, err := f.conf.Items(f.ctx, "nowhere", "", "", false)
		f.requireRejected(err, errs.NotFound, `area "nowhere" not found`)
		_, err = f.conf.Items(f.ctx, "eu", "app", "a/b", false)
		f.requireRejected(err, errs.InvalidArgument, "prefix")
		for _, prefix := range []string{"", ".", "..", "a"} {
			_, err = f.conf.Items(f.ctx, "eu", "app", prefix, false)
			f.ok(err)
		}
		_, err = f.conf.Listeners(f.ctx, "nowhere", "", "")
		f.requireRejected(err, errs.NotFound, "nowhere")
		for _, c := range [][3]string{{"a b", "", ""}, {"", "a b", ""}, {"", "", "a b"}} {
			_, err = f.conf.Listeners(f.ctx, c[0], c[1], c[2])
			f.requireRejected(err, errs.InvalidArgument, "a b")
		}
		none := func(client.ConfArchived) error { return nil }
		f.requireRejected(f.conf.Export(f.ctx, client.ConfExport{Area: "eu", Group: "app"}, none), errs.NotFound, "eu/app has nothing")
		f.publish("default/app/k", "x")
		_, err = f.conf.Diff(f.ctx, at("default/app/k"), "1", "7")
		f.requireRejected(err, errs.NotFound, "to: item default/app/k has no release 7")
		_, err = f.conf.Item(f.ctx, at("default/app/k"), "gray:g")
		f.requireRejected(err, errs.NotFound, `which: item default/app/k has no canary release "g"`)
	})
}

func TestTypeWithoutContentIsRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		f.publish("default/app/k", "{}")
		_, err := f.conf.Draft(f.ctx, client.ConfWrite{Address: at("default/app/k"), Bytes: []byte("[]")})
		f.ok(err)
		_, err = f.conf.Publish(f.ctx, client.ConfPublish{Address: at("default/app/k"), Type: api.JSON})
		f.requireRejected(err, errs.InvalidArgument, "content_type")
		g := client.ConfGray{Address: at("default/app/k"), Name: "g", Rule: &client.ConfRule{Percent: 5}, Bytes: []byte("[]")}
		_, err = f.conf.Gray(f.ctx, g)
		f.ok(err)
		_, err = f.conf.Gray(f.ctx, client.ConfGray{Address: g.Address, Name: "g", Type: api.JSON})
		f.requireRejected(err, errs.InvalidArgument, "content_type")
		long := client.ConfQuery{Group: "app", Client: "\xff"}
		_, err = server.Find[*config.Service](f.sw.App()).Effective(f.ctx, long)
		f.requireRejected(err, errs.InvalidArgument, "UTF-8")
	})
}

func zipped(t *testing.T, files ...string) []byte {
	t.Helper()
	var buf bytes.Buffer
	z := zip.NewWriter(&buf)
	for i := 0; i < len(files); i += 2 {
		w, err := z.Create(files[i])
		if err == nil {
			_, err = io.WriteString(w, files[i+1])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return buf.Bytes()
}

// The items of an import are validated together: their references must not form a cycle, and their
// contents must be valid once references are resolved.
func TestImportValidatesReferencesAcrossItems(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		take := func(files ...string) error {
			_, err := f.conf.Import(f.ctx, client.ConfImport{Archive: zipped(t, files...), IfExists: api.IfExistsOverwrite})
			return err
		}
		f.requireRejected(take("default/h/a", "${h/b}", "default/h/b", "${h/a}"), errs.InvalidArgument, "reference cycle")
		if l, err := f.conf.Items(f.ctx, "default", "h", "", true); err != nil || len(l) != 0 {
			t.Fatal(l, err)
		}
		f.requireRejected(take("default/h/a.json", "${h/n}", "default/h/n", "{"), errs.InvalidArgument, "json")
		// Reversing a reference within one import does not create a cycle.
		f.ok(take("default/h/a", "end", "default/h/b", "${h/a}"))
		f.ok(take("default/h/a", "${h/b}", "default/h/b", "end"))
		f.requireEffective(client.ConfQuery{Group: "h"}, "a=end b=end")
		// Items that are skipped stay as they are.
		_, err := f.conf.Import(f.ctx, client.ConfImport{Archive: zipped(t, "default/h/b", "${h/c}", "default/h/c", "${h/a}"), IfExists: api.IfExistsSkip})
		f.ok(err)
		f.requireEffective(client.ConfQuery{Group: "h"}, "a=end b=end c=end")
		// A clone cannot create a cycle either.
		f.publish("default/one/a", "${two/b}")
		f.publish("default/one/b", "${two/a}")
		_, err = f.conf.Clone(f.ctx, client.ConfClone{FromArea: "default", FromGroup: "one", ToArea: "default", ToGroup: "two"})
		f.requireRejected(err, errs.InvalidArgument, "reference cycle")
	})
}

// A canary release cannot be promoted if it refers to an item that refers back to it.
func TestPromotionCannotCreateACycle(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		a := at("default/app/a")
		f.publish("default/app/a", "end")

		// The canary's own clients get another b, so they see no cycle.
		beta := &client.ConfRule{Labels: map[string][]string{"track": {"beta"}}}
		_, err := f.conf.Gray(f.ctx, client.ConfGray{Address: at("default/app/b"), Name: "g", Rule: beta, Bytes: []byte("end")})
		f.ok(err)
		_, err = f.conf.Gray(f.ctx, client.ConfGray{Address: a, Name: "g", Rule: beta, Bytes: []byte("${app/b}")})
		f.ok(err)
		f.publish("default/app/b", "${app/a}")

		_, err = f.conf.GrayPromote(f.ctx, a, "g", "")
		f.requireRejected(err, errs.InvalidArgument, "reference cycle")
		_, err = f.conf.GrayPromote(f.ctx, a, "none", "")
		f.requireRejected(err, errs.NotFound, `no canary release "none"`)
		f.publish("default/app/b", "b")
		it, err := f.conf.GrayPromote(f.ctx, a, "g", "")
		f.ok(err)
		if it.Release.By != api.ByPromote || len(it.Gray) != 0 {
			t.Fatalf("%+v", it)
		}
	})
}

func TestDryRunReportsImportErrors(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfigWith(t, nil, func(c *config.Config) { c.MaxItems = 3 })
		yes := true
		f.publish("default/app/locked", "x")
		_, err := f.conf.Settings(f.ctx, client.ConfSettings{Address: at("default/app/locked"), ReadOnly: &yes})
		f.ok(err)
		grays := func(n int) (files []string, parts string) {
			for i := range n {
				name := "g" + string(rune('a'+i))
				files = append(files, "_more/default/app/k/gray/"+name, "x")
				parts += `,{"kind":"gray","name":"` + name + `","type":"text","rule":{"percent":5}}`
			}
			return files, parts[1:]
		}
		about := func(more string) string {
			return `{"items":[{"area":"default","group":"app","key":"k","type":"text",` + more + `}]}`
		}
		ten, tenParts := grays(10)
		eleven, elevenParts := grays(11)
		at := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
		for _, c := range []struct {
			files []string
			code  errs.Code
			text  string
		}{
			{append(eleven, "default/app/k", "x", "nekoq.json", about(`"parts":[`+elevenParts+`]`)), errs.Exhausted, "10 canary releases"},
			{[]string{"default/app/locked", "y"}, errs.FailedPrecond, "read-only"},
			{[]string{"default/app/k", "x", "_more/default/app/k/scheduled", "y", "nekoq.json", about(`"read_only":true,"parts":[{"kind":"scheduled","type":"text","at":"` + at + `"}]`)}, errs.Conflict, "scheduled release"},
			{[]string{"default/app/1", "", "default/app/2", "", "default/app/3", ""}, errs.Exhausted, "config.max_items"},
		} {
			for _, dry := range []bool{true, false} {
				_, err := f.conf.Import(f.ctx, client.ConfImport{Archive: zipped(t, c.files...), DryRun: dry, IfExists: api.IfExistsOverwrite})
				f.requireRejected(err, c.code, c.text)
			}
		}
		_, err = f.conf.Import(f.ctx, client.ConfImport{Archive: zipped(t, append(ten, "default/app/k", "x", "nekoq.json", about(`"parts":[`+tenParts+`]`))...)})
		f.ok(err)
	})
}

// Manifest data that the import would ignore is an error, because it would be lost silently.
func TestInvalidManifestsAreRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		const item = `"area":"default","group":"app","key":"k","type":"text"`
		for _, c := range []struct {
			text  string
			files []string
		}{
			{`unknown field "descripton"`, []string{"nekoq.json", `{"items":[{` + item + `,"descripton":"x"}]}`, "default/app/k", "x"}},
			{"unexpected data after", []string{"nekoq.json", `{"items":[]} {"items":[]}`, "default/app/k", "x"}},
			{`lists "default/app/k" twice`, []string{"nekoq.json", `{"items":[{` + item + `},{` + item + `}]}`, "default/app/k", "x"}},
			{`duplicate entry "nekoq.json"`, []string{"nekoq.json", `{"items":[]}`, "nekoq.json", `{"items":[]}`, "default/app/k", "x"}},
			{"neither a release nor", []string{"nekoq.json", `{"items":[{` + item + `,"unpublished":true}]}`}},
			{`scheduled: at: "" is not valid: want the time of the scheduled release`, []string{"nekoq.json", `{"items":[{` + item + `,"parts":[{"kind":"scheduled","type":"text"}]}]}`, "default/app/k", "x", "_more/default/app/k/scheduled", "y"}},
			{`history 9223372036854775808: number`, []string{"nekoq.json", `{"items":[{` + item + `,"parts":[{"kind":"history","number":9223372036854775808,"by":"publish","type":"text"}]}]}`, "default/app/k", "x", "_more/default/app/k/history/9223372036854775808", "y"}},
			{"history 1: name", []string{"nekoq.json", `{"items":[{` + item + `,"parts":[{"kind":"history","number":1,"by":"promote","name":"a b","type":"text"}]}]}`, "default/app/k", "x", "_more/default/app/k/history/1", "y"}},
		} {
			_, err := f.conf.Import(f.ctx, client.ConfImport{Archive: zipped(t, c.files...)})
			f.requireRejected(err, errs.InvalidArgument, c.text)
		}
		_, err := f.conf.Import(f.ctx, client.ConfImport{Archive: make([]byte, 13<<20)})
		f.requireRejected(err, errs.TooLarge, "in parts, or over REST")
	})
}

// lossyConn is a connection that, once armed, drops the next response and closes.
type lossyConn struct {
	net.Conn
	armed *atomic.Bool
}

func (l lossyConn) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	if n > 0 && l.armed.CompareAndSwap(true, false) {
		_ = l.Conn.Close()
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// An operation that consumes a draft or a canary release takes effect once, and reports success, when the
// client retries after a lost response.
func TestPublishedOnceWhenTheResponseIsLost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		var armed atomic.Bool
		c, err := client.New(client.Config{
			Endpoints: []string{"test:1"}, BackoffMin: time.Millisecond, BackoffMax: 5 * time.Millisecond,
			Dialer: func(ctx context.Context, _ string) (net.Conn, error) {
				nc, err := f.sw.App().Dial(ctx)
				return lossyConn{nc, &armed}, err
			},
		})
		f.ok(err)
		defer func() { _ = c.Close() }()
		cc, a := c.Conf(), at("default/app/k")
		_, err = cc.Publish(f.ctx, client.ConfPublish{Address: a, Bytes: []byte("one")})
		f.ok(err)
		_, err = cc.Draft(f.ctx, client.ConfWrite{Address: a, Bytes: []byte("two")})
		f.ok(err)
		_, err = cc.Gray(f.ctx, client.ConfGray{Address: a, Name: "g", Rule: &client.ConfRule{Percent: 5}, Bytes: []byte("three")})
		f.ok(err)
		armed.Store(true)
		it, err := cc.Publish(f.ctx, client.ConfPublish{Address: a})
		f.ok(err)
		if it.Release.Number != 2 || armed.Load() {
			t.Fatalf("%+v", it.Release)
		}
		armed.Store(true)
		it, err = cc.Force().GrayPromote(f.ctx, a, "g", "")
		f.ok(err)
		if it.Release.Number != 3 || armed.Load() {
			t.Fatalf("%+v", it.Release)
		}
		it, err = cc.Draft(f.ctx, client.ConfWrite{Address: a, Bytes: []byte("four")})
		f.ok(err)
		armed.Store(true)
		o, err := cc.PublishDrafts(f.ctx, client.ConfPublishDrafts{Items: []client.ConfDraftOf{{Address: a, Revision: it.Revision}}})
		f.ok(err)
		if o.Steps[0].Did != "change" || armed.Load() {
			t.Fatalf("%+v", o)
		}
		_, err = cc.Publish(f.ctx, client.ConfPublish{Address: a})
		f.requireRejected(err, errs.FailedPrecond, "has no draft")
		_, err = cc.Rollback(f.ctx, client.ConfRollback{Address: a, Number: 9})
		f.requireRejected(err, errs.NotFound, "no release 9")
		h, err := cc.History(f.ctx, a, 0)
		f.ok(err)
		if len(h) != 4 {
			t.Fatalf("%+v", h)
		}
		_, err = cc.Rollback(f.ctx, client.ConfRollback{Address: at("default/app/none"), Number: 1})
		f.requireRejected(err, errs.NotFound, `item "default/app/none" not found`)
		if !strings.Contains(err.Error(), "default/app/none") {
			t.Fatal(err)
		}
	})
}
