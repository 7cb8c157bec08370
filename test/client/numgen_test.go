package client_test

import (
	"context"
	"net"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/numgen"
	"nekoq/numgen/api"
	"nekoq/numgen/numgentest"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/services/wire"
)

// numgenClient is a client of a real numgen service over an in-process pipe.
func numgenClient(t testing.TB) client.Numgen { return numgenClientWith(t, client.Config{}) }

func numgenClientWith(t testing.TB, cfg client.Config) client.Numgen {
	n := numgentest.Local(t, clock.System())
	svc, _ := numgentest.Start(t, n, clock.System(), numgen.DefaultConfig())
	mux := wire.NewMux()
	mux.Unary(wire.MethodSessionOpen, "session_open", func(ctx context.Context, _, dst []byte) ([]byte, error) {
		res, err := n.Replica.Propose(ctx, state.OpenSession(0))
		return append(dst, res.Data...), err
	})
	operation.Serve(mux, operation.NewGate(nil, operation.Pages{Default: 100, Max: 1000}), svc.Operations())
	srv := wire.NewServer(mux, wire.ServerOptions{})
	cfg.Endpoints, cfg.Dialer = []string{"in-process:0"}, func(context.Context, string) (net.Conn, error) {
		mine, theirs := wire.Pipe()
		go srv.ServeConn(theirs)
		return mine, nil
	}
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_ = c.Close()
		_ = srv.Shutdown(ctx)
	})
	return c.Numgen()
}

func TestNumgen(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := numgenClient(t)
		ctx := t.Context()
		for name, req := range numgentest.Options() {
			req.Name = name
			made, err := g.Create(ctx, req)
			if err != nil {
				t.Fatal(name, err)
			}
			var j numgentest.Judge
			for _, k := range []int{1, 10, 10_000} {
				ids, err := g.IDs(ctx, name, k)
				if err != nil || len(ids) != k {
					t.Fatal(name, len(ids), err)
				}
				j.Add(t, name, ids)
				if _, err := g.Decode(ctx, api.DecodeRequest{Name: name, ID: ids[0]}); err != nil {
					t.Fatal(name, err)
				}
			}
			if name == "format" { // only its creation asks for a choice
				require.Contains(t, made.Warning, "--after-restore")
				made.Warning = ""
			}
			got, err := g.Get(ctx, name)
			require.NoError(t, err)
			if name == "format" {
				require.EqualValues(t, 10_012, got.Next)
			}
			made.Next = got.Next // only a read reports it
			require.Equal(t, made, got)
		}
		if _, err := g.IDs(ctx, "id128", 10_001); !errs.Has(err, errs.InvalidArgument) {
			t.Fatal(err)
		}
		if id, err := g.Next(ctx, "first-use"); err != nil || len(id) != 32 {
			t.Fatal(id, err)
		}
		l, err := g.List(ctx, api.ListRequest{Page: operation.Page{Limit: 2}})
		if err != nil || len(l.Generators) != 2 || l.NextPageToken == "" {
			t.Fatal(l, err)
		}
		if err := g.Delete(ctx, "first-use"); err != nil {
			t.Fatal(err)
		}
		if w, err := g.Workers(ctx, api.WorkersRequest{}); err != nil || len(w.Workers) < 2 {
			t.Fatal(w, err)
		}
	})
}

// An implicitly created generator is reported once, also when its IDs are generated locally.
func TestOnNewGeneratorIsCalledOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var told []string
		g := numgenClientWith(t, client.Config{OnNewGenerator: func(name, kind string) { told = append(told, name+" "+kind) }})
		lease := g.LeaseWorker(client.LocalOptions{})
		defer func() { _ = lease.Close(t.Context()) }()
		for range 2 {
			if _, err := g.Next(t.Context(), "ordres"); err != nil {
				t.Fatal(err)
			}
			if _, err := lease.Generator(t.Context(), "odrers"); err != nil {
				t.Fatal(err)
			}
		}
		if want := []string{"ordres id128", "odrers id128"}; !slices.Equal(told, want) {
			t.Errorf("told %q, want %q", told, want)
		}
	})
}

// A leased worker ID is unique: local IDs never collide with the server's, and the lease is returned at the end.
func TestLeasedWorkerGeneratesUniqueIDs(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := numgenClient(t)
		ctx := t.Context()
		for _, kind := range []string{"id128", "snowflake", "uuidv7", "ulid"} {
			if _, err := g.Create(ctx, api.CreateRequest{Name: kind, Kind: kind}); err != nil {
				t.Fatal(err)
			}
			var j numgentest.Judge
			server := func() {
				ids, err := g.IDs(ctx, kind, 1000)
				if err != nil {
					t.Fatal(err)
				}
				j.Add(t, "server", ids)
			}
			server()
			for life := range 3 {
				lease := g.LeaseWorker(client.LocalOptions{})
				local, err := lease.Generator(ctx, kind)
				if err != nil {
					t.Fatal(err)
				}
				if same, err := lease.Generator(ctx, kind); err != nil || same != local {
					t.Fatal(err)
				}
				for range 5 {
					ids, err := local.IDs(ctx, 1000)
					if err != nil {
						t.Fatal(err)
					}
					j.Add(t, "client "+strconv.Itoa(life), ids)
					server()
				}
				if n := len(lease.Grants()); n != 1 {
					t.Fatal(n, "grants")
				}
				if err := lease.Close(ctx); err != nil {
					t.Fatal(err)
				}
				if _, err := local.Next(ctx); !errs.Has(err, errs.ShuttingDown) {
					t.Fatal(err)
				}
			}
		}
		l, err := g.Workers(ctx, api.WorkersRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for _, w := range l.Workers {
			if w.Held != (w.Holder[:5] == "node:") {
				t.Errorf("%+v", w)
			}
		}
		if _, err := g.Create(ctx, api.CreateRequest{Name: "seq", Kind: "sequence"}); err != nil {
			t.Fatal(err)
		}
		lease := g.LeaseWorker(client.LocalOptions{})
		if _, err := lease.Generator(ctx, "seq"); !errs.Has(err, errs.InvalidArgument) {
			t.Fatal(err)
		}
	})
}

// The unused numbers of a leased segment are returned and issued again.
func TestLeaseSegment(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := numgenClient(t)
		ctx := t.Context()
		if _, err := g.Create(ctx, api.CreateRequest{Name: "seg", Kind: "segment", Options: api.Options{MinStep: 10, MaxStep: 100}}); err != nil {
			t.Fatal(err)
		}
		next := 1
		for range 4 {
			local, err := g.LeaseSegment(ctx, "seg", client.LocalOptions{})
			if err != nil {
				t.Fatal(err)
			}
			for _, k := range []int{1, 3, 44} {
				ids, err := local.IDs(ctx, k)
				if err != nil {
					t.Fatal(err)
				}
				for _, id := range ids {
					if id != strconv.Itoa(next) {
						t.Fatalf("%s, want %d", id, next)
					}
					next++
				}
			}
			if err := local.Close(ctx); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func BenchmarkNumgenIDs(b *testing.B) {
	g := numgenClient(b)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, _, err := g.Packed(b.Context(), "bench", 1); err != nil {
				b.Error(err)
				return
			}
		}
	})
}
