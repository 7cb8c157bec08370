package numgen_test

import (
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"nekoq/numgen"
	"nekoq/numgen/api"
	"nekoq/numgen/numgentest"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/testkit/fakeclock"
)

var timed = []string{"id128", "snowflake", "uuidv7", "ulid"}

func createAll(t testing.TB, svc *numgen.Service) {
	t.Helper()
	for name, req := range numgentest.Options() {
		req.Name = name
		if _, _, err := svc.Create(t.Context(), req); err != nil {
			t.Fatal(name, err)
		}
	}
}

// IDs are still issued after the clock is set back, never repeat, and are never an empty success. Within the
// allowed drift they also increase; beyond it they have the clock's time again.
func TestIDsStayUniqueWhenTheClockIsSetBack(t *testing.T) {
	clk := fakeclock.New(time.Time{})
	cfg := numgen.DefaultConfig()
	svc, _ := numgentest.Start(t, numgentest.Local(t, clk), clk, cfg)
	createAll(t, svc)
	for _, name := range timed {
		var j numgentest.Judge
		take := func(n int) time.Time {
			t.Helper()
			ids, err := svc.IDs(t.Context(), name, n)
			if err != nil || len(ids) != n {
				t.Fatalf("%s: %d ids, %v", name, len(ids), err)
			}
			j.Add(t, name, ids)
			return timeOf(t, svc, name, ids[0])
		}

		take(100)
		clk.Step(-cfg.MaxClockDrift) // ridden out on the high-water time
		take(10_000)
		for _, back := range []time.Duration{time.Second, time.Hour, 8 * time.Hour} {
			if back > time.Second {
				clk.Step(back) // far ahead, and then corrected
				take(100)
			}
			clk.Step(-back)
			j.SetBack(name)
			if at := take(100); at.Sub(clk.Now()).Abs() > cfg.MaxClockDrift {
				t.Fatalf("%s: an id of %s when the clock shows %s", name, at, clk.Now())
			}
			clk.Advance(time.Second)
			take(100)
		}
	}
}

func timeOf(t *testing.T, svc *numgen.Service, name, id string) time.Time {
	t.Helper()
	d, err := svc.Decode(t.Context(), api.DecodeRequest{Name: name, ID: id})
	if err != nil {
		t.Fatal(err)
	}
	at, err := time.Parse(time.RFC3339, d.Time)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// If no other worker number is free, generation resumes only when the clock catches up, and the requests
// until then write nothing to the log.
func TestClockSetBackWithoutAnotherNumber(t *testing.T) {
	clk := fakeclock.New(time.Time{})
	n := numgentest.Local(t, clk)
	svc, _ := numgentest.Start(t, n, clk, numgen.DefaultConfig())
	if _, _, err := svc.Create(t.Context(), api.CreateRequest{Name: "two", Kind: "snowflake", Options: api.Options{TimeBits: 41, WorkerBits: 1, SequenceBits: 12}}); err != nil {
		t.Fatal(err)
	}
	var j numgentest.Judge
	take := func() error {
		ids, err := svc.IDs(t.Context(), "two", 10)
		j.Add(t, "two", ids)
		return err
	}
	for _, step := range []time.Duration{time.Hour, -time.Hour, time.Hour} { // uses both worker numbers an hour ahead
		clk.Step(step)
		j.SetBack("two")
		if err := take(); err != nil {
			t.Fatal(err)
		}
	}
	clk.Step(-time.Hour)
	revision := func() uint64 {
		v, _, err := n.Replica.View(t.Context(), replica.Linearizable)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Release()
		return v.Revision()
	}
	before := revision()
	for range 100 {
		if err := take(); !errs.Has(err, errs.ClockMovedBack) || !strings.Contains(err.Error(), "10s") {
			t.Fatal(err)
		}
	}
	if cost := revision() - before; cost > 1 {
		t.Fatalf("100 refusals cost %d writes", cost)
	}
	clk.Step(time.Hour)
	if err := take(); err != nil {
		t.Fatal(err)
	}
}

// Generation resumes immediately after a restart, although the clock was an hour ahead before it. No ID
// repeats, even on the node that gets the abandoned worker number.
func TestClockSetBackOverRestart(t *testing.T) {
	clk := fakeclock.New(time.Time{})
	cfg := numgen.DefaultConfig()
	n := numgentest.Local(t, clk)
	checkers := map[string]*numgentest.Judge{}
	take := func(svc *numgen.Service, source string) {
		t.Helper()
		for _, name := range timed {
			ids, err := svc.IDs(t.Context(), name, 10)
			if err != nil {
				t.Fatal(name, err)
			}
			checkers[name].Add(t, source, ids)
		}
	}
	svc, stop := numgentest.Start(t, n, clk, cfg)
	createAll(t, svc)
	for _, name := range timed {
		checkers[name] = &numgentest.Judge{}
	}
	clk.Step(time.Hour)
	take(svc, "ahead")
	stop()

	clk.Step(-time.Hour)
	other, _ := numgentest.Start(t, numgentest.Node{Replica: numgentest.Named{Replica: n.Replica, ID: "other"}, Events: n.Events}, clk, cfg)
	take(other, "other")
	for range 3 {
		svc, stop = numgentest.Start(t, n, clk, cfg)
		take(svc, "put right")
		stop()
		clk.Advance(time.Second)
	}
	for range 70 { // past the times that were used ahead
		clk.Step(time.Minute)
		take(other, "other")
	}
}

// With several nodes, crashes, graceful restarts and clock steps of up to an hour, IDs are always
// available, unique and non-zero. Each node's IDs increase as long as its clock does.
func TestNoDuplicatesUnderClockStepsAndRestarts(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		base := fakeclock.New(time.Time{})
		shared := numgentest.Local(t, base)
		cfg := numgen.DefaultConfig()
		cfg.WorkerTTL = 10 * time.Second
		type node struct {
			id   string
			clk  *fakeclock.Clock
			svc  *numgen.Service
			stop func()
		}
		nodes := make([]*node, 3)
		boot := func(n *node) {
			n.svc, n.stop = numgentest.Start(t, numgentest.Node{Replica: numgentest.Named{Replica: shared.Replica, ID: n.id}, Events: shared.Events}, n.clk, cfg)
		}
		for i := range nodes {
			nodes[i] = &node{id: string(rune('a' + i)), clk: fakeclock.New(time.Time{})}
			boot(nodes[i])
		}
		defer func() {
			for _, n := range nodes {
				n.stop()
			}
		}()
		createAll(t, nodes[0].svc)
		checkers := map[string]*numgentest.Judge{}
		for _, name := range timed {
			checkers[name] = &numgentest.Judge{}
		}
		setBack := func(id string) {
			for _, j := range checkers {
				j.SetBack(id)
			}
		}
		steps := rapid.SampledFrom([]time.Duration{-time.Hour, time.Hour, -8 * time.Second, 8 * time.Second, -time.Millisecond, time.Millisecond, 30 * time.Minute, -30 * time.Minute})
		for range rapid.IntRange(5, 40).Draw(rt, "steps") {
			n := nodes[rapid.IntRange(0, 2).Draw(rt, "node")]
			switch rapid.IntRange(0, 9).Draw(rt, "action") {
			case 0:
				n.clk.Step(steps.Draw(rt, "step"))
				setBack(n.id)
			case 1: // with notice
				n.stop()
				boot(n)
				setBack(n.id)
			case 2: // without: the old life is still there, and is never asked again
				old := n.stop
				t.Cleanup(old)
				boot(n)
				setBack(n.id)
			case 3:
				d := time.Duration(rapid.Int64Range(1, 20_000).Draw(rt, "ms")) * time.Millisecond
				base.Advance(d)
				for _, o := range nodes {
					o.clk.Advance(d)
				}
			default:
				name := rapid.SampledFrom(timed).Draw(rt, "generator")
				count := rapid.SampledFrom([]int{1, 5, 4096, 10_000}).Draw(rt, "count")
				ids, err := n.svc.IDs(t.Context(), name, count)
				if err != nil || len(ids) != count {
					rt.Fatalf("%d ids of %d, %v", len(ids), count, err)
				}
				checkers[name].Add(t, n.id, ids)
			}
		}
	})
}

// A formatted sequence with a daily reset shows the date of its number's period, even on a node whose
// clock is behind. The period never moves back.
func TestFormatPeriods(t *testing.T) {
	start := time.Date(2026, 12, 31, 23, 59, 58, 0, time.UTC)
	ahead, behind := fakeclock.New(start), fakeclock.New(start)
	n := numgentest.Local(t, ahead)
	cfg := numgen.DefaultConfig()
	a, _ := numgentest.Start(t, n, ahead, cfg)
	b, _ := numgentest.Start(t, numgentest.Node{Replica: numgentest.Named{Replica: n.Replica, ID: "n2"}, Events: n.Events}, behind, cfg)
	if _, _, err := a.Create(t.Context(), api.CreateRequest{Name: "bill", Kind: "format", Options: api.Options{Template: "{yyyyMMdd}-{n:4}", Reset: "day"}}); err != nil {
		t.Fatal(err)
	}
	want := func(svc *numgen.Service, id string) {
		t.Helper()
		ids, err := svc.IDs(t.Context(), "bill", 1)
		if err != nil || ids[0] != id {
			t.Fatalf("%v %v, want %s", ids, err, id)
		}
	}
	want(a, "20261231-0001")
	want(b, "20261231-0002")
	ahead.Step(3 * time.Second)
	want(a, "20270101-0001")
	want(b, "20270101-0002") // its own clock still shows the old year
	ahead.Step(-3 * time.Second)
	want(a, "20270101-0003")
	behind.Step(25 * time.Hour)
	want(b, "20270102-0001")
	behind.Step(100 * 24 * time.Hour) // rejected: it would move the period far into the future
	if ids, err := b.IDs(t.Context(), "bill", 1); !errs.Has(err, errs.Unavailable) {
		t.Fatal(ids, err)
	}
}
