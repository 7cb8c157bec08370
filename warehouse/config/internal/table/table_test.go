package table

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
	"nekoq/services/watch"
	"nekoq/warehouse/config/api"
)

type sink struct{ events []watch.Event }

func (s *sink) Publish(b []watch.Event) { s.events = append(s.events, b...) }
func (s *sink) Reached(uint64)          {}
func (s *sink) Reset()                  {}

// anyArea is a fake area tree in which every area except "none" exists.
type anyArea struct {
	users []func(state.Reader, string) bool
}

func (*anyArea) Exists(_ state.Reader, area string) bool { return area != "none" }

func (*anyArea) OnCreateOrDelete(func(*state.Tx, string)) {}

func (a *anyArea) AddUser(_ string, uses func(state.Reader, string) bool) {
	a.users = append(a.users, uses)
}

type store struct {
	t     *testing.T
	m     *state.Machine
	areas anyArea
	sink  sink
	index uint64
	now   time.Time
}

func open(t *testing.T) *store {
	t.Helper()
	s := &store{t: t, now: time.Unix(1_700_000_000, 0).UTC()}
	reg := state.NewRegistry()
	Register(reg, &s.areas)
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Events: &s.sink, Mode: state.Volatile})
	if err != nil {
		t.Fatal(err)
	}
	s.m = m
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func (s *store) apply(kind command.Kind, payload []byte) state.Result {
	s.t.Helper()
	s.index++
	s.now = s.now.Add(time.Second)
	cmd := command.Command{Kind: kind, Time: s.now.UnixNano(), Actor: "test:me", Payload: payload}
	res, err := s.m.ApplyEntry(s.index, 1, command.AppendBatch(nil, []command.Command{cmd}))
	if err != nil {
		s.t.Fatal(err)
	}
	s.rebuilt()
	return res[0]
}

// rebuilt compares the index with one rebuilt from the tables.
func (s *store) rebuilt() {
	s.t.Helper()
	v := s.m.View()
	defer v.Release()
	fresh := NewIndex().(*mutableIndex)
	fresh.Rebuild(v)
	if a, b := dump(fresh.Freeze().(*Index)), dump(v.Frozen(IndexName).(*Index)); a != b {
		s.t.Fatalf("rebuilt %s\nincremental %s", a, b)
	}
}

func dump(x *Index) string {
	var rows []*Row
	x.Ascend("", func(_ string, r *Row) bool { rows = append(rows, r); return true })
	b, _ := json.Marshal([]any{x.Counters, rows, x.Groups(), x.Scopes()})
	return string(b)
}

func (s *store) revision() uint64 {
	v := s.m.View()
	defer v.Release()
	return v.Revision()
}

func text(s string) (*api.Content, []byte) {
	return &api.Content{Type: api.Text, Size: len(s), Hash: "h-" + s}, []byte(s)
}

func address(key string) api.Address { return api.Address{Area: "default", Group: "app", Key: key} }

func (s *store) op(o Op, content string) (*api.Item, error) {
	s.t.Helper()
	if content != "" {
		o.Content, o.Bytes = text(content)
	}
	before := s.revision()
	r := s.apply(KindWrite, Batch{o}.Encode())
	if r.Err != nil {
		if s.revision() != before {
			s.t.Fatal("a refused command moved the revision")
		}
		return nil, r.Err
	}
	w, err := record.Decode[WriteResult](r.Data)
	if err != nil {
		s.t.Fatal(err)
	}
	return w.Item, nil
}

func (s *store) must(o Op, content string) *api.Item {
	s.t.Helper()
	it, err := s.op(o, content)
	if err != nil {
		s.t.Fatal(err)
	}
	return it
}

func (s *store) rejected(code errs.Code, o Op, content string) {
	s.t.Helper()
	if _, err := s.op(o, content); !errs.Has(err, code) {
		s.t.Fatalf("%v, want %s", err, code)
	}
}

// rows counts the rows of the tables that hold an item's parts.
func (s *store) rows() string {
	v := s.m.View()
	defer v.Release()
	out := ""
	for _, t := range []state.TableID{Items, Contents, History, Schedule} {
		n := 0
		v.Scan(t, nil, nil, func(_, _ []byte) bool { n++; return true })
		out += fmt.Sprint(n, " ")
	}
	return out
}

func TestItemLifecycle(t *testing.T) {
	s := open(t)
	a := address("k")
	s.rejected(errs.NotFound, Op{Verb: DoPublish, Address: a}, "")
	s.rejected(errs.NotFound, Op{Verb: DoDraft, Address: api.Address{Area: "none", Group: "g", Key: "k"}}, "x")
	s.must(Op{Verb: DoDraft, Address: a, Comment: "first"}, "one")
	one := s.must(Op{Verb: DoPublish, Address: a}, "")
	if one.Release.Number != 1 || one.Release.Comment != "first" || one.Draft != nil || one.Release.Actor != "test:me" {
		t.Fatalf("%+v", one)
	}
	if same := s.must(Op{Verb: DoPublish, Address: a}, "one"); same.Revision != one.Revision {
		t.Fatalf("the same content became release %+v", same.Release)
	}
	s.must(Op{Verb: DoPublish, Address: a}, "two")
	back := s.must(Op{Verb: DoRollback, Address: a, Number: 1}, "")
	if back.Release.Number != 3 || back.Release.Hash != "h-one" || back.Release.From != 1 {
		t.Fatalf("%+v", back.Release)
	}
	s.rejected(errs.NotFound, Op{Verb: DoRollback, Address: a, Number: 9}, "")
	wrong := uint64(1)
	s.rejected(errs.RevisionMismatch, Op{Verb: DoPublish, Address: a, IfRevision: &wrong}, "x")
	yes, no := true, false
	s.must(Op{Verb: DoSettings, Address: a, ReadOnly: &yes}, "")
	for _, do := range []Verb{DoDraft, DoPublish, DoDelete, DoGray} {
		s.rejected(errs.FailedPrecond, Op{Verb: do, Address: a, Gray: "g", Rule: &api.Rule{Percent: 1}}, "x")
	}
	s.must(Op{Verb: DoSettings, Address: a, ReadOnly: &no}, "")
	gone := s.must(Op{Verb: DoDelete, Address: a, Comment: "why"}, "")
	if !gone.Deleted || gone.Release != nil {
		t.Fatalf("%+v", gone)
	}
	s.rejected(errs.NotFound, Op{Verb: DoDelete, Address: a}, "")
	s.rejected(errs.NotFound, Op{Verb: DoSettings, Address: a, ReadOnly: &no}, "")
	again := s.must(Op{Verb: DoRollback, Address: a, Number: 2}, "")
	if again.Release.Number != 5 || again.Release.Hash != "h-two" {
		t.Fatalf("%+v", again.Release)
	}
	if got := s.rows(); got != "1 4 5 0 " {
		t.Fatalf("rows %s", got)
	}
}

func TestScheduleFiresOnce(t *testing.T) {
	s := open(t)
	a := address("k")
	at := s.now.Add(time.Hour)
	it := s.must(Op{Verb: DoSchedule, Address: a, At: &at, Comment: "at night"}, "one")
	if it.Release != nil || !it.Scheduled.At.Equal(at) {
		t.Fatalf("%+v", it)
	}
	fire := Op{Verb: DoFire, Address: a, Number: it.Scheduled.Revision}
	s.rejected(errs.FailedPrecond, fire, "") // not due
	later := at.Add(time.Hour)
	moved := s.must(Op{Verb: DoSchedule, Address: a, At: &later}, "two")
	s.now = later
	s.rejected(errs.Conflict, fire, "") // means the schedule before
	fire.Number = moved.Scheduled.Revision
	done := s.must(fire, "")
	if done.Release.Hash != "h-two" || done.Release.By != api.BySchedule || done.Scheduled != nil {
		t.Fatalf("%+v", done)
	}
	s.rejected(errs.Conflict, fire, "")
	at = s.now.Add(time.Hour)
	s.must(Op{Verb: DoSchedule, Address: a, At: &at}, "three")
	yes := true
	s.rejected(errs.Conflict, Op{Verb: DoSettings, Address: a, ReadOnly: &yes}, "")
	back := s.must(Op{Verb: DoUnschedule, Address: a}, "")
	if back.Draft == nil || back.Draft.Hash != "h-three" || back.Scheduled != nil {
		t.Fatalf("%+v", back)
	}
	s.must(Op{Verb: DoSchedule, Address: a, At: &at}, "")
	s.must(Op{Verb: DoDelete, Address: a}, "")
	if got := s.rows(); got != "1 1 2 0 " {
		t.Fatalf("rows %s", got)
	}
}

func TestCanaryReleases(t *testing.T) {
	s := open(t)
	a := address("k")
	rule := &api.Rule{Percent: 10}
	s.rejected(errs.InvalidArgument, Op{Verb: DoGray, Address: a, Gray: "g"}, "x")
	for i := range api.MaxGray {
		s.must(Op{Verb: DoGray, Address: a, Gray: fmt.Sprint("g", i), Priority: new(i / 2), Rule: rule}, fmt.Sprint("c", i))
	}
	s.rejected(errs.Exhausted, Op{Verb: DoGray, Address: a, Gray: "more", Rule: rule}, "x")
	it := s.must(Op{Verb: DoGray, Address: a, Gray: "g0", Priority: new(99)}, "")
	if it.Gray[0].Name != "g0" || it.Gray[1].Name != "g8" || it.Gray[2].Name != "g9" || it.Gray[0].Rule.Percent != 10 || it.Gray[0].Hash != "h-c0" {
		t.Fatalf("%+v", it.Gray)
	}
	if it = s.must(Op{Verb: DoGray, Address: a, Gray: "g0", Comment: "why"}, ""); it.Gray[0].Priority != 99 {
		t.Fatalf("a change of something else left the priority at %d", it.Gray[0].Priority)
	}
	it = s.must(Op{Verb: DoGrayPromote, Address: a, Gray: "g0"}, "")
	if it.Release == nil || it.Release.Hash != "h-c0" || it.Release.By != api.ByPromote || it.Release.Gray != "g0" || len(it.Gray) != 9 {
		t.Fatalf("%+v", it)
	}
	for i := 1; i < api.MaxGray; i++ {
		it = s.must(Op{Verb: DoGrayDrop, Address: a, Gray: fmt.Sprint("g", i)}, "")
	}
	s.rejected(errs.NotFound, Op{Verb: DoGrayDrop, Address: a, Gray: "g1"}, "")
	if it.Gray != nil || s.rows() != "1 1 1 0 " {
		t.Fatalf("%+v, rows %s", it, s.rows())
	}
}

func TestBatchIsAllOrNothing(t *testing.T) {
	s := open(t)
	c, b := text("x")
	ok := Op{Verb: DoPublish, Address: address("a"), Content: c, Bytes: b, Origin: api.ByImport}
	bad := Op{Verb: DoPublish, Address: api.Address{Area: "none", Group: "g", Key: "b"}, Content: c, Bytes: b}
	for _, batch := range []Batch{{ok, bad}, {ok, ok}} {
		if r := s.apply(KindWrite, batch.Encode()); r.Err == nil || s.rows() != "0 0 0 0 " {
			t.Fatal(r.Err, s.rows())
		}
	}
	second := ok
	second.Address = address("b")
	text := "what it is"
	second.Description = &text
	if r := s.apply(KindWrite, Batch{ok, second}.Encode()); r.Err != nil || s.rows() != "2 2 2 0 " {
		t.Fatal(r.Err, s.rows())
	}
	v := s.m.View()
	defer v.Release()
	row, found, err := GetRow(v, second.Address)
	if err != nil || !found || row.Description != text || row.ID != 2 || row.Release.By != api.ByImport {
		t.Fatalf("%+v %v %v", row, found, err)
	}
	if !s.areas.users[0](v, "default") || s.areas.users[0](v, "defaul") || s.areas.users[1](v, "default") {
		t.Fatal("the area's uses are wrong")
	}
}

// Content that was validated against a schema other than the item's current one is rejected.
func TestWriteIsRejectedAfterSchemaChange(t *testing.T) {
	s := open(t)
	a := address("k")
	rule := &api.Rule{Percent: 10}
	none, one := "", "h-s"
	verbs := []Op{{Verb: DoDraft}, {Verb: DoPublish}, {Verb: DoSchedule, At: &s.now}, {Verb: DoGray, Gray: "g", Rule: rule}}
	for _, op := range verbs {
		op.Address, op.SchemaHash = a, &one
		s.rejected(errs.Conflict, op, "not there")
		op.SchemaHash = &none
		s.must(op, "x")
	}
	schema := Op{Verb: DoSettings, Address: a, Schema: &api.Content{Type: api.JSON, Size: 1, Hash: one}, SchemaBytes: []byte("s")}
	s.must(schema, "")
	for _, op := range verbs {
		op.Address, op.SchemaHash = a, &none
		s.rejected(errs.Conflict, op, "y")
		op.SchemaHash = &one
		s.must(op, "y")
	}
	s.must(Op{Verb: DoDelete, Address: a}, "")
	s.rejected(errs.Conflict, Op{Verb: DoPublish, Address: a, SchemaHash: &one}, "z")
	s.must(Op{Verb: DoPublish, Address: a, SchemaHash: &none}, "z")
}

func TestPrune(t *testing.T) {
	s := open(t)
	a := address("k")
	for i := range 5 {
		s.must(Op{Verb: DoPublish, Address: a}, fmt.Sprint("v", i))
	}
	prune := func(it PruneItem) {
		it.Address = a
		if r := s.apply(KindPrune, record.Encode(&Prune{Items: []PruneItem{it}})); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	prune(PruneItem{Through: 3})
	if s.rows() != "1 2 2 0 " {
		t.Fatal(s.rows())
	}
	prune(PruneItem{Through: 5, RemoveRow: true}) // the published one stays, and so does the item
	if s.rows() != "1 1 1 0 " {
		t.Fatal(s.rows())
	}
	gone := s.must(Op{Verb: DoDelete, Address: a}, "")
	prune(PruneItem{Through: 6, RemoveRow: true, Revision: gone.Revision})
	if s.rows() != "0 0 0 0 " {
		t.Fatal(s.rows())
	}
}

func TestGroupsScopesAndReports(t *testing.T) {
	s := open(t)
	s.apply(KindGroupPut, record.Encode(&Group{Name: "g", Quotes: []string{"q"}}))
	s.apply(KindScopePut, record.Encode(&Scope{Name: "b", Area: "x", Priority: 1}))
	s.apply(KindScopePut, record.Encode(&Scope{Name: "a", Area: "y", Priority: 1}))
	s.apply(KindScopePut, record.Encode(&Scope{Name: "c", Area: "y", Priority: 2}))
	if r := s.apply(KindScopePut, record.Encode(&Scope{Name: "d", Area: "none"})); !errs.Has(r.Err, errs.NotFound) {
		t.Fatal(r.Err)
	}
	v := s.m.View()
	x := v.Frozen(IndexName).(*Index)
	if l := x.Scopes(); len(l) != 3 || l[0].Name != "c" || l[1].Name != "a" || l[2].Name != "b" {
		t.Fatalf("%+v", l)
	}
	if !s.areas.users[1](v, "y") || s.areas.users[1](v, "z") {
		t.Fatal("the area's uses are wrong")
	}
	v.Release()
	for _, k := range []command.Kind{KindGroupDelete, KindScopeDelete} {
		if r := s.apply(k, record.Encode(&Name{"nope"})); !errs.Has(r.Err, errs.NotFound) {
			t.Fatal(r.Err)
		}
	}
	s.apply(KindGroupDelete, record.Encode(&Name{"g"}))
	s.apply(KindScopeDelete, record.Encode(&Name{"c"}))
	reports := func() (n int) {
		v := s.m.View()
		defer v.Release()
		if err := Reports(v, func(*Report) { n++ }); err != nil {
			t.Fatal(err)
		}
		return n
	}
	l := []api.Listener{{Client: "c"}}
	s.apply(KindReport, record.Encode(&Report{Node: "n1", Listeners: l}))
	first := s.now
	s.apply(KindReport, record.Encode(&Report{Node: "n2", Listeners: l}))
	s.apply(KindForget, record.Encode(&DeleteReports{first}))
	if reports() != 2 {
		t.Fatal(reports())
	}
	s.apply(KindForget, record.Encode(&DeleteReports{first.Add(time.Millisecond)}))
	if reports() != 1 {
		t.Fatal(reports())
	}
	s.apply(KindReport, record.Encode(&Report{Node: "n2"}))
	if reports() != 0 {
		t.Fatal(reports())
	}
}

func TestReplay(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	verbs := []Verb{DoDraft, DoDraft, DoPublish, DoPublish, DoDiscard, DoSchedule, DoUnschedule, DoFire, DoRollback, DoDelete, DoSettings, DoGray, DoGrayDrop, DoGrayPromote, DoImport}
	var cmds []command.Command
	for i := range 400 {
		now := time.Unix(int64(i), 0).UTC()
		c := command.Command{Time: now.UnixNano(), Actor: "test:me"}
		switch r.IntN(12) {
		case 0:
			c.Kind, c.Payload = KindGroupPut, record.Encode(&Group{Name: fmt.Sprint("g", r.IntN(3)), Quotes: []string{"q"}})
		case 1:
			c.Kind, c.Payload = KindScopePut, record.Encode(&Scope{Name: fmt.Sprint("s", r.IntN(3)), Area: "default", Priority: r.IntN(3)})
		case 2:
			c.Kind, c.Payload = KindScopeDelete, record.Encode(&Name{fmt.Sprint("s", r.IntN(3))})
		case 3:
			c.Kind, c.Payload = KindReport, record.Encode(&Report{Node: fmt.Sprint("n", r.IntN(3)), Listeners: []api.Listener{{Client: "c", Labels: map[string]string{"a": "1", "b": "2"}}}})
		case 4:
			c.Kind, c.Payload = KindForget, record.Encode(&DeleteReports{now.Add(-20 * time.Second)})
		case 5:
			c.Kind, c.Payload = KindPrune, record.Encode(&Prune{Items: []PruneItem{{Address: address(fmt.Sprint("k", r.IntN(4))), Through: uint64(r.IntN(9)), RemoveRow: true}}})
		default:
			var b Batch
			for _, k := range r.Perm(4)[:1+r.IntN(2)] {
				yes := r.IntN(4) == 0
				at := now.Add(time.Duration(r.IntN(9)) * time.Second)
				o := Op{
					Verb: verbs[r.IntN(len(verbs))], Address: address(fmt.Sprint("k", k)), Number: uint64(r.IntN(400)), Gray: fmt.Sprint("g", r.IntN(3)),
					Rule: &api.Rule{Percent: 5, Labels: map[string][]string{"x": {"1"}, "y": {"2"}}}, At: &at,
				}
				if o.Verb == DoSettings {
					o.ReadOnly = &yes
				}
				if o.Verb == DoRollback {
					o.Number = uint64(1 + r.IntN(4))
				}
				if o.Verb == DoImport {
					c, bytes := text(fmt.Sprint("p", r.IntN(5)))
					o.Number = 2
					o.Parts = []Part{
						{Kind: api.PartHistory, Content: c, Bytes: bytes, Release: &api.Release{Number: uint64(1 + r.IntN(2)), By: api.ByPublish, Stamp: api.Stamp{Time: now, Actor: "x"}}},
						{Kind: api.PartHistory, Release: &api.Release{Number: 7, By: api.ByDelete, Stamp: api.Stamp{Time: now, Actor: "x"}}},
						{Kind: api.PartDraft, Content: c, Bytes: bytes},
						{Kind: api.PartScheduled, Content: c, Bytes: bytes, At: &at},
						{Kind: api.PartGray, Content: c, Bytes: bytes, Name: "g1", Rule: &api.Rule{Percent: 5}},
					}
				}
				if r.IntN(3) > 0 {
					o.Content, o.Bytes = text(fmt.Sprint("c", r.IntN(5)))
				}
				if (o.Verb == DoDraft && o.Content == nil) || (o.Verb == DoGray && o.Content == nil) {
					o.Content, o.Bytes = text("x")
				}
				b = append(b, o)
			}
			c.Kind, c.Payload = KindWrite, b.Encode()
		}
		cmds = append(cmds, c)
	}
	out := replay.Check(t, func(reg *state.Registry) { Register(reg, &anyArea{}) }, cmds)
	ok := 0
	for _, r := range out.Results {
		if r.Err == nil {
			ok++
		}
	}
	if ok < 150 {
		t.Fatalf("only %d of %d commands did anything", ok, len(cmds))
	}
}

func TestFormats(t *testing.T) {
	at := time.Unix(1_900_000_000, 5).UTC()
	rule := api.Rule{IPs: []string{"10.0.0.0/8"}, Labels: map[string][]string{"zone": {"a", "b"}, "app": {"shop"}}, Percent: 12.5}
	one, two, gray, schema := []byte("one"), []byte("two!"), []byte("gray"), []byte("{}")
	content := func(b []byte) *api.Content {
		return &api.Content{Type: api.JSON, Size: len(b), Hash: "hash of " + string(b), Refs: true}
	}
	yes, text, none, first, priority := true, "what it is", "", uint64(1), 7
	write := func(o Op) formats.Command {
		o.Address = address("k")
		return formats.Command{Kind: KindWrite, Payload: Batch{o}.Encode()}
	}
	encode := func(k command.Kind, v record.Fields) formats.Command {
		return formats.Command{Kind: k, Payload: record.Encode(v)}
	}

	formats.Check(t, func(reg *state.Registry) { Register(reg, &anyArea{}) }, []formats.Command{
		write(Op{
			Verb: DoPublish, Content: content(one), Bytes: one, SchemaHash: &none, Comment: "why", Origin: api.ByClone,
			Description: &text, Schema: content(schema), SchemaBytes: schema,
		}),
		write(Op{Verb: DoGray, IfRevision: &first, Content: content(gray), Bytes: gray, Gray: "some", Priority: &priority, Rule: &rule}),
		write(Op{Verb: DoSchedule, Content: content(two), Bytes: two, At: &at, Comment: "at night"}),
		write(Op{Verb: DoDraft, Content: content(two), Bytes: two}),
		{Kind: KindWrite, Payload: Batch{{Verb: DoImport, Address: address("taken"), Content: content(one), Bytes: one, Number: 4, ReadOnly: &yes, Parts: []Part{
			{Kind: api.PartHistory, Content: content(one), Bytes: one, Release: &api.Release{
				Number: 4, Stamp: api.Stamp{Revision: 9, Time: at, Actor: "http:ann", Comment: "first"}, By: api.ByRollback, From: 2, Gray: "old",
			}},
			{Kind: api.PartGray, Content: content(gray), Bytes: gray, Name: "few", Priority: 3, Rule: &rule, Comment: "try"},
		}}}.Encode()},
		write(Op{Verb: DoRollback, Number: 1}),
		encode(KindPrune, &Prune{Items: []PruneItem{{Address: address("k"), Through: 1, RemoveRow: true, Revision: 6}}}),
		encode(KindGroupPut, &Group{Name: "app", Description: "the shop", Quotes: []string{"base"}}),
		encode(KindScopePut, &Scope{Name: "eu", Priority: 2, Rule: rule, Area: "default"}),
		encode(KindReport, &Report{Node: "n1", Omitted: 3, Listeners: []api.Listener{{
			Client: "c", Addr: "10.0.0.1:5", Labels: map[string]string{"zone": "a"}, Door: "native", Node: "n1", Area: "default", Group: "app", Key: "k", Hash: "h", Since: at,
		}}}),
		encode(KindGroupDelete, &Name{"app"}),
		encode(KindScopeDelete, &Name{"eu"}),
		encode(KindForget, &DeleteReports{at}),
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.ConfigDependants).Payload},
		{Kind: KindWrite, Payload: WithGuard(
			Batch{{Verb: DoPublish, Address: address("k"), Content: content(two), Bytes: two}}.Encode(),
			&Guard{Revision: 10, Reads: []Bucket{BucketOf("app", "other"), TreeBucket}, Writes: []Bucket{BucketOf("app", "k")}},
		)},
		write(Op{Verb: DoGray, Gray: "some", Rule: &rule}), // records its base
		{Kind: KindWrite, Payload: WithGuard(Batch{}.Encode(), &Guard{Areas: []Bucket{AreaBucket("eu")}, Forced: true})},
		encode(KindGroupPut, &Group{Name: "shop", Review: &yes}),
		write(Op{Verb: DoDraft, Content: content(one), Bytes: one, UsedBy: "shop", DraftOnly: true}),
		encode(KindLook, &Look{User: "bob", Drafts: []SeenDraft{{Address: address("k"), Revision: 3}}}),
		write(Op{Verb: DoGray, Gray: "some", FromDraft: true}),
		write(Op{Verb: DoDraftDeletion, Comment: "unused"}),
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.ConfigConflicts).Payload},
		write(Op{Verb: DoPublish, Content: &api.Content{Type: api.JSON, Refs: true, Escapes: true}, Force: true, PlainByDefault: true}),
		write(Op{Verb: DoRollback, Number: 3, Content: &api.Content{Type: api.JSON, Size: len(one), Secret: true}, Bytes: one}),
		write(Op{Verb: DoDelete, Force: true}), // records that it was secret
	})
}

func TestReviewWaitsForItsClusterVersion(t *testing.T) {
	put := command.Command{Kind: KindGroupPut, Payload: record.Encode(&Group{Name: "shop", Review: new(true)})}
	s := open(t)
	s.apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.ConfigReview-1).Payload)
	if err := s.m.CheckVersion(&put); !errs.Has(err, errs.VersionTooOld) {
		t.Fatalf("before the upgrade: %v", err)
	}

	s.apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.ConfigReview).Payload)
	if err := s.m.CheckVersion(&put); err != nil {
		t.Fatalf("after the upgrade: %v", err)
	}
}

func FuzzBatch(f *testing.F) {
	c, b := text("x")
	f.Add(Batch{{Verb: DoPublish, Address: address("a"), Content: c, Bytes: b}}.Encode())
	f.Add([]byte{5, '[', ']'})
	f.Fuzz(func(t *testing.T, p []byte) {
		write, err := DecodeWrite(p)
		if err != nil {
			return
		}
		again, err := DecodeWrite(record.Encode(&write))
		if err != nil || len(again.Ops) != len(write.Ops) {
			t.Fatal(again, err)
		}
	})
}
