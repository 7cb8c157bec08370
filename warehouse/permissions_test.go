package warehouse_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"nekoq/client"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/wire"
	"nekoq/warehouse/api"
)

// conn is a raw connection to the client port.
func (n *node) conn(t *testing.T) *wire.Conn {
	t.Helper()
	c, err := n.dial(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	w, err := wire.NewConn(t.Context(), c, wire.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Close() })
	return w
}

// Every method rejects a corrupt request without executing any part of it.
func TestDamagedRequests(t *testing.T) {
	n, c := open(t, nil)
	w := n.conn(t)
	good := map[wire.Method][]byte{
		api.Put.Method:      (&api.PutOp{Key: []byte("k"), Value: []byte("value")}).Append(nil),
		api.Delete.Method:   (&api.DeleteOp{Span: api.One([]byte("k"))}).Append(nil),
		api.Range.Method:    (&api.RangeRequest{Span: api.One([]byte("k"))}).Append(nil),
		api.Transact.Method: (&api.Txn{Then: []api.Op{{Put: &api.PutOp{Key: []byte("k"), Value: []byte("value")}}}}).Append(nil),
	}
	for m, req := range good {
		for cut := range req {
			if m == api.Transact.Method && cut > 0 && strings.Contains(string(req[:cut]), "value") {
				continue // what follows the last operation may be missing
			}
			if _, err := w.Call(t.Context(), m, req[:cut]); err == nil || errs.Has(err, errs.Internal) {
				t.Errorf("method %#x, %d of %d bytes: %v", m, cut, len(req), err)
			}
		}
	}
	s, err := w.Stream(t.Context(), api.Watch.Method, []byte{0xff})
	if err == nil {
		_, err = s.Recv(t.Context())
		s.Close()
	}
	if !errs.Has(err, errs.ProtocolViolation) {
		t.Errorf("a watch: %v", err)
	}
	st, err := c.KV().Status(t.Context())
	if err != nil || st.Keys != 0 {
		t.Errorf("something was carried out: %+v %v", st, err)
	}
	if ids, err := c.Leases().List(t.Context()); err != nil || len(ids) != 0 {
		t.Errorf("leases %v %v", ids, err)
	}
}

// Before it acts, every method checks the permissions for exactly the resources that it touches.
func TestAuthorizerIsAskedByEveryMethod(t *testing.T) {
	a := &asked{}
	_, c := open(t, a)
	ctx := t.Context()
	want := func(what string, err error, lines ...string) {
		t.Helper()
		a.mu.Lock()
		defer a.mu.Unlock()
		if strings.Join(a.got, "\n") != "native "+strings.Join(lines, "\nnative ") {
			t.Errorf("%s asked %q, want %q (%v)", what, a.got, lines, err)
		}
		a.got = nil
	}
	const all = `warehouse/kv/""-"\xff"`
	_, err := c.KV().Range(ctx, client.RangeRequest{Span: client.SpanPrefix("p")})
	want("range", err, `read warehouse/kv/"p"-"q"`)
	inner := c.KV().Txn().If(client.IfExists("i")).Then(client.OpDelete(client.SpanRange("d", "")))
	_, err = c.KV().Txn().If(client.IfMissing("k")).Holding(client.Token{Kind: api.TokenElection, Name: "e", Token: 1}).
		Then(client.OpPut("a", nil), client.OpTxn(inner)).Else(client.OpGet("g")).Commit(ctx)
	want("txn", err, `read warehouse/kv/"k"-""`, `read warehouse/election/"e"-""`, `write warehouse/kv/"a"-""`, `read warehouse/kv/"a"-""`, `read warehouse/kv/"i"-""`,
		`delete warehouse/kv/"d"-"\xff"`, `read warehouse/kv/"d"-"\xff"`, `read warehouse/kv/"g"-""`)
	g, err := c.Leases().Grant(ctx, time.Minute)
	want("grant", err, `write warehouse/lease/""-""`)
	_, err = c.Leases().KeepAlive(ctx, g.ID)
	want("keep", err, `write warehouse/lease/""-""`)
	_, err = c.Leases().Get(ctx, g.ID)
	want("get", err, `read warehouse/lease/""-""`)
	_, err = c.Leases().List(ctx)
	want("list", err, `read warehouse/lease/""-""`)
	err = c.Leases().Revoke(ctx, g.ID)
	want("revoke", err, `write warehouse/lease/""-""`)
	s, err := c.Leases().Session(ctx, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Abandon()
	want("session", nil, `write warehouse/lease/""-""`)
	l, err := c.Locks().Acquire(ctx, s, "l/1", "h")
	want("claim", err, `write warehouse/lock/"l/1"-""`)
	_, err = c.Elections().Leader(ctx, "e")
	want("look", err, `read warehouse/election/"e"-""`)
	err = l.Release(ctx)
	want("release", err, `write warehouse/lock/"l/1"-""`)
	o, err := c.Elections().Observe(ctx, "e")
	if err == nil {
		_, err = o.Next(ctx)
		o.Close()
	}
	want("observe", err, `watch warehouse/election/"e"-""`)
	f, err := c.KV().WatchFolder(ctx, "f/")
	if err == nil {
		_, err = f.Next(ctx)
		f.Close()
	}
	want("folder", err, `watch warehouse/kv/"f/"-"f0"`)
	_, err = c.KV().Diff(ctx, client.SpanOf("k"), 1, 0, 0)
	want("diff", err, `read warehouse/kv/"k"-""`)
	_, err = c.KV().Rollback(ctx, client.SpanPrefix("k"), 1)
	want("rollback", err, `write warehouse/kv/"k"-"l"`, `delete warehouse/kv/"k"-"l"`)
	err = c.KV().SetQuota(ctx, client.KeyQuota{Prefix: "q"})
	want("set quota", err, "admin "+all)
	_, err = c.KV().Quotas(ctx)
	want("quotas", err, "read "+all)
	err = c.KV().SetStoreLimit(ctx, 0)
	want("set limit", err, "admin "+all)
	_, err = c.KV().Space(ctx)
	want("space", err, "read "+all)
	_, err = c.KV().Defragment(ctx)
	want("defrag", err, "admin "+all)
}

// No method executes a denied request.
func TestForbidden(t *testing.T) {
	deny := &asked{no: auth.Write}
	_, c := open(t, deny)
	ctx := t.Context()
	for name, err := range map[string]error{
		"txn":   second(c.KV().Txn().If(client.IfExists("k")).Then(client.OpGet("k")).Else(client.OpPut("k", nil)).Commit(ctx)),
		"grant": second(c.Leases().Grant(ctx, time.Minute)), "keep": second(c.Leases().KeepAlive(ctx, 1)), "revoke": c.Leases().Revoke(ctx, 1),
		"rollback": second(c.KV().Rollback(ctx, client.SpanPrefix("k"), 1)),
		"session":  second(c.Leases().Session(ctx, time.Minute)),
	} {
		if !errs.Has(err, errs.Forbidden) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if st, err := c.KV().Status(context.WithoutCancel(ctx)); err != nil || st.Keys != 0 || st.StoreRevision > 1 {
		t.Errorf("%+v %v", st, err)
	}
}
