package coordination

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse/config/api"
)

// levelText formats levels as area/group:gives=content, and marks the effective level with *.
func levelText(levels []api.Level) string {
	var out []string
	for i := range levels {
		l := &levels[i]
		s := fmt.Sprintf("%s/%s:%s=%s", l.Area, l.Group, l.Which, l.Bytes)
		if l.Counts {
			s = "*" + s
		}
		out = append(out, s)
	}
	return strings.Join(out, " ")
}

// For any client, an explanation lists the candidate items in lookup order and marks the effective one.
func TestExplainListsEveryLevel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		_, err := f.conf.PutGroup(f.ctx, client.ConfGroup{Name: "app", Quotes: []string{"lib"}})
		f.ok(err)
		f.publish("default/app/k", "top")
		f.publish("eu/app/k", "eu")
		f.publish("default/lib/k", "lib")
		f.publish("default/global/k", "all")
		f.publish("north/app/_secret", "hush")
		_, err = f.conf.Draft(f.ctx, client.ConfWrite{Address: at("north/app/new"), Bytes: []byte("soon")})
		f.ok(err)
		_, err = f.conf.Gray(f.ctx, client.ConfGray{Address: at("eu/app/k"), Name: "few", Bytes: []byte("gray"), Rule: &client.ConfRule{IPs: []string{"10.0.0.0/8"}}})
		f.ok(err)

		explain := func(q client.ConfQuery) client.ConfEffective {
			q.Group, q.Area, q.Explain = "app", "north", true
			e, err := f.conf.GetAll(f.ctx, q)
			f.ok(err)
			return e
		}
		const above = " default/app:release=top default/lib:release=lib default/global:release=all"
		for ip, want := range map[string]string{"10.0.0.1": "*eu/app:gray:few=gray" + above, "11.0.0.1": "*eu/app:release=eu" + above} {
			if got := levelText(explain(client.ConfQuery{IP: ip}).Values[0].Levels); got != want {
				t.Errorf("%s: %s, want %s", ip, got, want)
			}
		}

		e := explain(client.ConfQuery{})
		if len(e.Values) != 1 || len(e.Unseen) != 2 || levelText(e.Unseen[0].Levels) != "north/app:release=" || e.Unseen[1].Levels[0].Draft == nil {
			t.Fatalf("%+v", e)
		}
		if e = explain(client.ConfQuery{Key: "new"}); len(e.Values) != 0 || len(e.Unseen) != 1 {
			t.Fatalf("%+v", e)
		}

		// An explanation does not leak into the response to a request without explain.
		if e, err = f.conf.GetAll(f.ctx, client.ConfQuery{Group: "app"}); err != nil || e.Values[0].Levels != nil || e.Unseen != nil {
			t.Fatalf("%+v %v", e, err)
		}
	})
}

// Long content is truncated at a character boundary.
func TestExplainTruncatesContents(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		f.publish("default/app/k", "x"+strings.Repeat("é", 4000))
		e, err := f.conf.GetAll(f.ctx, client.ConfQuery{Group: "app", Explain: true})
		f.ok(err)
		l := e.Values[0].Levels[0]
		if !l.Cut || !utf8.Valid(l.Bytes) || len(l.Bytes) != 4095 || len(e.Values[0].Bytes) != 8001 {
			t.Fatal(l.Cut, len(l.Bytes), len(e.Values[0].Bytes))
		}
	})
}

// An explanation includes drafts, which do not change the version, so browsers must not cache it.
func TestExplanationIsNotCached(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		f.publish("default/app/k", "x")
		plain := f.http("GET", "/effective/app", "")
		if got := f.http("GET", "/effective/app?explain=true", "", "If-None-Match", plain.etag); got.status != 200 || got.etag != "" {
			t.Fatal(got.status, got.etag)
		}
	})
}

func TestItemsOfAGroupInEveryArea(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		for _, path := range []string{"default/a/k", "default/app/a", "default/app/b1", "default/app/b2", "default/b/k", "eu/app/b1", "north/z/k"} {
			f.publish(path, "x")
		}
		_, err := f.conf.Draft(f.ctx, client.ConfWrite{Address: at("eu/app/b1"), Bytes: []byte("y")})
		f.ok(err)
		later := time.Now().Add(time.Hour)
		_, err = f.conf.Publish(f.ctx, client.ConfPublish{Address: at("default/app/b2"), Bytes: []byte("y"), At: &later})
		f.ok(err)

		for _, c := range []struct {
			r    client.ConfItems
			want string
		}{
			{client.ConfItems{Group: "app"}, "default/app/a default/app/b1 default/app/b2 eu/app/b1"},
			{client.ConfItems{Group: "app", Prefix: "b"}, "default/app/b1 default/app/b2 eu/app/b1"},
			{client.ConfItems{Group: "app", Prefix: "b", Area: "default"}, "default/app/b1 default/app/b2"},
			{client.ConfItems{Area: "default"}, "default/a/k default/app/a default/app/b1 default/app/b2 default/b/k"},
			{client.ConfItems{Has: []string{"draft"}}, "eu/app/b1"},
			{client.ConfItems{Has: []string{"draft", "scheduled"}}, "default/app/b2 eu/app/b1"},
			{client.ConfItems{Area: "default", Group: "app", Prefix: "b", Has: []string{"scheduled"}}, "default/app/b2"},
			{client.ConfItems{Group: "none"}, ""},
		} {
			for _, limit := range []int{0, 1} { // in one page, and in many
				c.r.Limit = limit
				all, err := f.conf.ItemsOf(f.ctx, c.r)
				f.ok(err)
				var got []string
				for i := range all {
					got = append(got, all[i].Path())
				}
				if strings.Join(got, " ") != c.want {
					t.Errorf("%+v: %v, want %s", c.r, got, c.want)
				}
			}
		}

		_, err = f.conf.Delete(f.ctx, at("north/z/k"), "")
		f.ok(err)
		gone, err := f.conf.ItemsOf(f.ctx, client.ConfItems{Has: []string{"deleted"}})
		if err != nil || len(gone) != 1 || gone[0].Path() != "north/z/k" {
			t.Fatal(gone, err)
		}

		o, err := f.conf.Overview(f.ctx)
		f.ok(err)
		if g := o.Groups[1]; g.Name != "app" || g.Items != 4 || g.Drafts != 1 || g.Scheduled != 1 || !slices.Equal(g.Areas, []string{"default", "eu"}) {
			t.Fatalf("%+v", o)
		}
	})
}

// Validation reports the same result as a publish, and writes nothing.
func TestValidate(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		f.publish("default/app/k.json", `{"port":80}`)
		f.publish("default/app/k.json", `{"name":"x"}`)
		schema := `{"required":["name"]}`
		_, err := f.conf.Settings(f.ctx, client.ConfSettings{Address: at("default/app/k.json"), Schema: &schema})
		f.ok(err)

		for _, c := range []struct {
			r    client.ConfValidate
			want string // of the error, or what the content resolves to
		}{
			{client.ConfValidate{Key: "k.json", Bytes: []byte(`{"a":`)}, "not valid json"},
			{client.ConfValidate{Key: "k.json", Bytes: []byte(`{}`)}, "name"},
			{client.ConfValidate{Key: "k.json", Bytes: []byte(`{"name":"${app/t}"}`)}, "unresolved in every area"},
			{client.ConfValidate{Key: "k.json", Which: "release"}, ""},
			{client.ConfValidate{Key: "k.json", Which: "1"}, "name"}, // a rollback to it would be rejected
			{client.ConfValidate{Key: "new", Bytes: []byte("${app/new}")}, "reference cycle"},
		} {
			c.r.Area, c.r.Group = "default", "app"
			v, err := f.conf.Validate(f.ctx, c.r)
			f.ok(err)
			if v.Valid != (c.want == "") || !strings.Contains(v.Error, c.want) {
				t.Errorf("%+v: %+v, want %q", c.r, v, c.want)
			}
		}

		f.publish("eu/app/regional", "only in eu")
		v, err := f.conf.Validate(f.ctx, client.ConfValidate{Area: "default", Group: "app", Key: "new", Bytes: []byte("a ${app/k.json} ${app/regional}")})
		f.ok(err)
		if string(v.Resolved) != `a {"name":"x"} ${app/regional}` || len(v.Problems) != 1 {
			t.Fatalf("%+v", v)
		}
		if v, err = f.conf.Validate(f.ctx, client.ConfValidate{Key: "x.toml", Bytes: []byte("a = [")}); err != nil || v.Valid || v.Type != api.TOML {
			t.Fatalf("%+v %v", v, err)
		}
		_, err = f.conf.Validate(f.ctx, client.ConfValidate{Area: "nowhere", Group: "app", Key: "k", Bytes: []byte("x")})
		f.requireRejected(err, errs.NotFound, "nowhere")
		_, err = f.conf.Item(f.ctx, at("default/app/new"), "")
		f.requireRejected(err, errs.NotFound, "new")
	})
}

// The draft of an unpublished item is compared with empty content.
func TestDiffOfAFirstDraft(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		_, err := f.conf.Draft(f.ctx, client.ConfWrite{Address: at("default/app/k"), Bytes: []byte("one\n")})
		f.ok(err)
		d, err := f.conf.Diff(f.ctx, at("default/app/k"), "release", "draft")
		f.ok(err)
		if d.Equal || !strings.Contains(d.Unified, "+one") {
			t.Fatalf("%+v", d)
		}
	})
}

// The list of listeners shows whether each is up to date, and which canary release it gets.
func TestExplainListeners(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		f.publish("default/app/k", "all")
		_, err := f.conf.Gray(f.ctx, client.ConfGray{Address: at("default/app/k"), Name: "gold", Bytes: []byte("gold"), Rule: &client.ConfRule{Labels: map[string][]string{"tier": {"gold"}}}})
		f.ok(err)
		for name, tier := range map[string]string{"anna": "gold", "bert": "tin"} {
			l, err := f.conf.Subscribe(f.ctx, client.ConfSubscription{Group: "app", Client: name, Labels: map[string]string{"tier": tier}})
			f.ok(err)
			t.Cleanup(l.Close)
		}

		var all []client.ConfListenerOf
		wait.For(t, "both have the newest", func() bool {
			all, err = f.conf.ListenersOf(f.ctx, client.ConfListeners{Group: "app", Explain: true})
			f.ok(err)
			return len(all) == 2 && !all[0].Behind && !all[1].Behind
		})
		if !slices.Equal(all[0].Gray, []string{"default/app/k/gold"}) || all[1].Gray != nil {
			t.Fatalf("%+v", all)
		}

		// A client that comes by long poll and has an old version is behind.
		old := f.http("GET", "/effective/app?client=carl&wait=1ms&hash=0123", "")
		if old.status != 200 {
			t.Fatal(old.body)
		}
		f.publish("default/app/k", "more")
		page := f.http("GET", "/listeners?group=app&explain=true&limit=1", "")
		wait.For(t, "carl alone is behind", func() bool {
			page = f.http("GET", "/listeners?group=app&explain=true&limit=1", "")
			return page.json["behind"] == 1.0
		})
		if page.json["total"] != 3.0 || page.json["next_page_token"] == "" || strings.Count(page.body, `"client"`) != 1 {
			t.Fatal(page.body)
		}
		if all, err = f.conf.ListenersOf(f.ctx, client.ConfListeners{Page: operation.Page{Limit: 1}, Group: "app"}); err != nil || len(all) != 3 {
			t.Fatal(all, err)
		}
	})
}

// Drafts that depend on each other are published atomically, and only if they have not changed since they
// were reviewed.
func TestDraftsArePublishedTogether(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		draft := func(path, content string) client.ConfDraftOf {
			it, err := f.conf.Draft(f.ctx, client.ConfWrite{Address: at(path), Bytes: []byte(content), Comment: "of " + path})
			f.ok(err)
			return client.ConfDraftOf{Address: it.Address, Revision: it.Revision}
		}
		host, url := draft("default/app/host", "db1"), draft("default/app/url.json", `{"host":"${app/host}"}`)
		publish := func(at *time.Time, items ...client.ConfDraftOf) (client.ConfOutcome, error) {
			return f.conf.PublishDrafts(f.ctx, client.ConfPublishDrafts{Items: items, At: at})
		}

		stale := host
		stale.Revision--
		_, err := publish(nil, url, stale)
		f.requireRejected(err, errs.RevisionMismatch, "default/app/host")
		f.requireEffective(client.ConfQuery{Group: "app"}, "")

		o, err := publish(nil, url, host)
		f.ok(err)
		e := f.requireEffective(client.ConfQuery{Group: "app"}, `host=db1 url.json={"host":"db1"}`)
		if len(o.Steps) != 2 || e.Values[0].Revision != e.Values[1].Revision || e.Values[0].Revision != o.Revision {
			t.Fatalf("%+v %+v", o, e)
		}
		_, err = publish(nil, host)
		f.requireRejected(err, errs.RevisionMismatch, "default/app/host")

		// A cycle that only the two drafts together create is rejected.
		draft("default/app/a", "x")
		_, err = publish(nil, draft("default/app/b", "${app/a}"), draft("default/app/a", "${app/b}"))
		f.requireRejected(err, errs.InvalidArgument, "reference cycle")

		later := time.Now().Add(time.Hour)
		_, err = publish(&later, draft("default/app/host", "db2"))
		f.ok(err)
		it, err := f.conf.Item(f.ctx, at("default/app/host"), "scheduled")
		f.ok(err)
		if string(it.Bytes) != "db2" || it.Draft != nil || it.Scheduled.Comment != "of default/app/host" {
			t.Fatalf("%+v", it)
		}
	})
}

// A change of a canary release invalidates the cached explanations of listeners.
func TestListenerExplanationsFollowChanges(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		f.publish("default/app/k", "all")
		gray := func(percent float64) {
			_, err := f.conf.Gray(f.ctx, client.ConfGray{Address: at("default/app/k"), Name: "g", Bytes: []byte("gray"), Rule: &client.ConfRule{Percent: percent}})
			f.ok(err)
		}
		gray(0.01)
		l, err := f.conf.Subscribe(f.ctx, client.ConfSubscription{Group: "app", Client: "anna"})
		f.ok(err)
		defer l.Close()

		for _, want := range []int{0, 1, 0} {
			for range 2 { // the second response comes from the cache
				all, err := f.conf.ListenersOf(f.ctx, client.ConfListeners{Group: "app", Explain: true})
				f.ok(err)
				if len(all) != 1 || len(all[0].Gray) != want {
					t.Fatalf("%+v, want %d gray releases", all, want)
				}
			}
			gray(100 - 99.99*float64(want))
		}
	})
}
