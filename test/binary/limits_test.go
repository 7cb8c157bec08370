package binary_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/shapes"
	"nekoq/services/testkit/wait"
	"nekoq/services/wire"
	"nekoq/test/harness"
)

// Each string, list and nesting of each operation is sent at its limit and at ten times that, over REST
// and the client port, to a node with 1 GiB. The limits of REST are those in OpenAPI.
func TestEveryLimitOfEveryOperation(t *testing.T) {
	x := startInflating(t)

	// After it everything is unauthenticated.
	const last = "auth.enable"
	var probes, lastProbes []probe
	for _, o := range declaredOperations(t) {
		if o.Name == last {
			lastProbes = x.probesOf(o)
		} else {
			probes = append(probes, x.probesOf(o)...)
		}
	}

	for _, probes := range [][]probe{probes, lastProbes} {
		for _, p := range probes {
			x.run(p, 10)
		}
		for i, p := range probes {
			if i == 0 || p.op != probes[i-1].op {
				x.createFixtures() // the operation before may have deleted some
			}
			x.run(p, 1)
		}
	}
	t.Logf("%d limits, peak memory %d MiB", len(probes), x.node.Peak()>>20)
	for _, name := range x.samples.MustAccept {
		require.True(t, x.accepted[name], "%s was not accepted at its limit: fix testdata/samples.json", name)
	}

	x.node.Kill()
	require.NoError(t, x.node.Start())
	x.node.WaitReady(t)
}

func declaredOperations(t *testing.T) []*operation.Operation {
	cfg := configs.Default()
	cfg.Node.DataDir = ""
	a, err := server.New(cfg, server.Deps{Log: io.Discard, InProcess: true})
	require.NoError(t, err)
	require.NoError(t, a.Start(t.Context()))
	defer func() { require.NoError(t, a.Stop(t.Context())) }()
	return a.Operations()
}

// inflater sends inflated requests to one node.
type inflater struct {
	t    *testing.T
	node *process.Nekoq
	conn *wire.Conn
	doc  openAPI

	// samples make requests valid enough to reach the appliers. An operation without any is covered too.
	samples struct {
		Fixtures   [][3]any           // method, path and body of what the samples name
		Values     map[string]samples // by service and by operation; ##### is a new number in each request
		MustAccept []string           // proves that the samples are still valid
	}
	sent     int
	response []byte // of the last native call
	accepted map[string]bool
}

func startInflating(t *testing.T) *inflater {
	c := prepareCluster(t, 1, longRequests, "mq.max_message_bytes=17825792", "mq.max_publish_bytes=17825792", "warehouse.max_key_bytes=8192",
		"warehouse.max_value_bytes=33554432", "warehouse.max_txn_ops=10000", "txn.max_steps=1000", "naming.max_metadata_bytes=1048576")
	capped := filepath.Join(c.Dir, "capped")
	writeScript(t, capped, fmt.Sprintf("#!/bin/sh\nulimit -d %d\nexec %q \"$@\"\n", 1<<20, bin))
	c.Nodes[0].UseBinary(capped)
	require.NoError(t, c.Nodes[0].Start())
	c.WaitReady()
	return newInflater(t, c.Nodes[0], "samples.json")
}

// newInflater connects to a node. A later file of samples overrides the scopes of an earlier one.
func newInflater(t *testing.T, n *process.Nekoq, sampleFiles ...string) *inflater {
	x := &inflater{t: t, node: n, accepted: map[string]bool{}, doc: openAPI{shapes: map[*apiSchema]*shapes.Shape{}}}
	nc, err := net.Dial("tcp", x.node.Native)
	require.NoError(t, err)
	if n.TLS != nil {
		nc = tls.Client(nc, &tls.Config{RootCAs: n.TLS.RootCAs, ServerName: "127.0.0.1"})
	}
	x.conn, err = wire.NewConn(t.Context(), nc, wire.Options{Token: []byte(n.Token)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = x.conn.Close() })

	doc, err := x.node.Get(t.Context(), "/openapi.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(doc, &x.doc))

	// Webhooks, checks and jobs get this address.
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(receiver.Close)
	fill := strings.NewReplacer("RECEIVER", receiver.URL, "TOMORROW", time.Now().Add(24*time.Hour).Format(time.RFC3339))
	for _, name := range sampleFiles {
		text, err := os.ReadFile(filepath.Join("testdata", name))
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal([]byte(fill.Replace(string(text))), &x.samples))
	}
	return x
}

func (x *inflater) createFixtures() {
	for _, f := range x.samples.Fixtures {
		body, err := json.Marshal(f[2])
		require.NoError(x.t, err)
		code, message := x.do(f[0].(string), f[1].(string), body)
		require.Contains(x.t, []errs.Code{"", errs.AlreadyExists, errs.Unauthenticated}, code, "%s: %s", f[1], message)
	}
}

// probe is one inflation of one operation on one listener.
type probe struct {
	inflation
	op       *operation.Operation
	listener string
	send     func(request object, excess int) (errs.Code, string) // excess is the size if it is over the limit, else 0
}

func (x *inflater) samplesOf(o *operation.Operation, listener string) samples {
	service, _, _ := strings.Cut(o.Name, ".")
	values := samples{}
	for _, scope := range []string{service, o.Name, service + " " + listener, o.Name + " " + listener} {
		maps.Copy(values, x.samples.Values[scope])
	}
	return values
}

func (x *inflater) probesOf(o *operation.Operation) (probes []probe) {
	add := func(listener string, s *shapes.Shape, send func(object, int) (errs.Code, string)) {
		values := x.samplesOf(o, listener)
		for _, in := range values.inflations(s, values.request(s)) {
			require.Positive(x.t, in.limit, "%s%s has no limit (%s)", o.Name, in.path, listener)
			probes = append(probes, probe{in, o, listener, send})
		}
	}

	add("native", shapes.Of(o.Request), func(q object, excess int) (errs.Code, string) { return x.sendNative(o, q, excess) })
	for _, r := range o.Routes {
		template := strings.ReplaceAll(r.Path, "...", "")
		route := x.doc.Paths[template][strings.ToLower(r.Method)]
		require.NotNil(x.t, route, "%s is not in OpenAPI", r)
		add("rest", x.doc.request(route), func(q object, _ int) (errs.Code, string) { return x.sendREST(r.Method, template, route, q) })
	}
	return probes
}

// maxInflation is the size of a string that still fits a frame as base64.
const maxInflation = 11 << 20

func (x *inflater) run(p probe, factor int) {
	size := min(p.limit*factor, maxInflation)
	over := size > p.limit
	if (factor > 1 && !over) || (p.kind == shapes.Word && p.listener == "native" && isBinary(p.op)) {
		return // the protocol cannot carry it
	}
	if !over && p.kind != shapes.List && size >= 16<<10 {
		size -= 1 << 10 // leave space for the service's own metadata
	}

	x.sent++
	name := fmt.Sprintf("%s%s %s", p.op.Name, p.path, p.listener)
	excess := 0
	if over {
		excess = size
	}
	code, message := p.send(p.build(size).(object), excess)
	require.True(x.t, harness.Running(x.node), "%s of %d has ended the node", name, size)

	switch {
	case code == notSent:
	case code == errs.Internal || code == errs.ProtocolViolation || code == errs.DeadlineExceeded || code == errs.Unavailable:
		x.t.Errorf("%s of %d: %s: %.300s", name, size, code, message)
	case over && ((code != errs.InvalidArgument && code != errs.TooLarge) || len(message) > 2000):
		x.t.Errorf("%s of %d is over its limit of %d: %s: %.300s", name, size, p.limit, cmp.Or(code, "accepted"), message)
	case code == "":
		x.accepted[name] = true
	}
}

// notSent is the outcome of a field that the binary form of a request leaves out.
const notSent errs.Code = "not sent"

func isBinary(o *operation.Operation) bool {
	_, ok := o.NewRequest().(interface{ Decode([]byte) error })
	return ok
}

// fresh replaces ##### by the number of the request.
func (x *inflater) fresh(text []byte) []byte {
	return bytes.ReplaceAll(text, []byte("#####"), fmt.Appendf(nil, "%05d", x.sent))
}

func (x *inflater) sendNative(o *operation.Operation, request object, excess int) (errs.Code, string) {
	payload, err := json.Marshal(request)
	require.NoError(x.t, err)
	payload = x.fresh(payload)
	if isBinary(o) {
		q := o.NewRequest()
		require.NoError(x.t, json.Unmarshal(payload, q), o.Name)
		payload, err = operation.Encode(nil, q)
		require.NoError(x.t, err)
		if len(payload) < excess {
			return notSent, ""
		}
	}

	ctx, cancel := context.WithTimeout(x.t.Context(), wait.Timeout)
	defer cancel()
	if o.Streams {
		err = x.openStream(ctx, o, payload, excess > 0)
	} else {
		x.response, err = x.conn.Do(ctx, wire.Request{Method: o.Method, Payload: payload})
	}
	if err == nil {
		return "", ""
	}
	return errs.CodeOf(err), err.Error()
}

// openStream waits for the first message. A stream that was accepted may have none.
func (x *inflater) openStream(ctx context.Context, o *operation.Operation, payload []byte, overLimit bool) error {
	s, err := x.conn.Stream(ctx, o.Method, payload)
	if err != nil {
		return err
	}
	defer s.Close()

	if !overLimit {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
	}
	if _, err = s.Recv(ctx); errors.Is(err, io.EOF) || ctx.Err() != nil {
		return nil
	}
	return err
}

func (x *inflater) sendREST(method, path string, route *apiRoute, request object) (errs.Code, string) {
	query := url.Values{}
	for _, p := range route.Parameters {
		value, given := request[p.Name]
		delete(request, p.Name)
		values, isList := value.([]any)
		switch {
		case p.In == "path" && given:
			path = strings.Replace(path, "{"+p.Name+"}", url.PathEscape(x.param(value)), 1)
		case p.In == "path":
			path = strings.Replace(path, "{"+p.Name+"}", "1", 1)
		case given && !isList:
			query.Set(p.Name, x.param(value))
		}
		for _, v := range values {
			query.Add(p.Name, x.param(v))
		}
	}

	text, isRaw := request[rawBody].(string)
	body := []byte(text)
	if !isRaw && route.RequestBody.Content["application/json"].Schema != nil {
		var err error
		body, err = json.Marshal(request)
		require.NoError(x.t, err)
	}
	return x.do(method, path+"?"+query.Encode(), x.fresh(body))
}

func (x *inflater) param(value any) string { return string(x.fresh(fmt.Append(nil, value))) }

// do returns the code and the message of the response's problem, none for a success.
func (x *inflater) do(method, path string, body []byte) (errs.Code, string) {
	req, err := http.NewRequestWithContext(x.t.Context(), method, x.node.URL(path), bytes.NewReader(body))
	require.NoError(x.t, err)
	res, err := x.node.Do(req)
	if err != nil {
		return errs.Unavailable, errors.Unwrap(err).Error()
	}
	defer res.Body.Close()

	text, err := io.ReadAll(res.Body)
	var problem struct{ Code, Detail string }
	switch {
	case res.StatusCode == http.StatusRequestHeaderFieldsTooLarge:
		return errs.TooLarge, res.Status // from net/http, which does not read so much
	case err != nil:
		return errs.Unavailable, err.Error()
	case res.StatusCode < http.StatusBadRequest:
		return "", ""
	case json.Unmarshal(text, &problem) != nil || problem.Code == "":
		return errs.Internal, strconv.Itoa(res.StatusCode) + " without a problem document: " + string(text)
	}
	return errs.Code(problem.Code), problem.Detail
}
