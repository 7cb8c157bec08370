package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/services/wire"
)

// These tests script what real hosts seldom do on demand. test/hosts runs the commands against agents.

// script has the responses of each method in order; the last one repeats. A response is a value or
// an error, and that of a stream is a list of them.
type script map[wire.Method][]any

type scriptedServer struct {
	mu       sync.Mutex
	script   script
	requests map[wire.Method][]string
	connect  func(client.Config) (*client.Client, error)
}

func (s *scriptedServer) respond(method wire.Method, request []byte) any {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests[method] = append(s.requests[method], string(request))
	return s.script[method][min(len(s.requests[method]), len(s.script[method]))-1]
}

func (s *scriptedServer) received(method wire.Method) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests[method]
}

func encodeResponse(response any) ([]byte, error) {
	if err, ok := response.(error); ok {
		return nil, err
	}
	return json.Marshal(response)
}

func serveScript(t *testing.T, script script) *scriptedServer {
	s := &scriptedServer{script: script, requests: map[wire.Method][]string{}}
	mux := wire.NewMux()
	mux.Unary(wire.MethodSessionOpen, "session", func(context.Context, []byte, []byte) ([]byte, error) { return []byte("session1"), nil })
	mux.Unary(wire.MethodPing, "ping", func(context.Context, []byte, []byte) ([]byte, error) { return nil, nil })
	for method, responses := range script {
		name := fmt.Sprintf("scripted_%x", uint16(method))
		if _, isStream := responses[0].([]any); !isStream {
			mux.Unary(method, name, func(_ context.Context, request, _ []byte) ([]byte, error) {
				return encodeResponse(s.respond(method, request))
			})
			continue
		}
		mux.Streaming(method, name, func(_ context.Context, request []byte, send func([]byte) error) error {
			for _, message := range s.respond(method, request).([]any) {
				b, err := encodeResponse(message)
				if err == nil {
					err = send(b)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}

	server := wire.NewServer(mux, wire.ServerOptions{})
	t.Cleanup(func() { _ = server.Shutdown(context.Background()) })
	s.connect = dial(func(context.Context) (net.Conn, error) {
		mine, theirs := wire.Pipe()
		go server.ServeConn(theirs)
		return mine, nil
	})
	return s
}

// run runs a command line whose output goes to a pipe.
func (s *scriptedServer) run(t *testing.T, line string) result {
	return run(t, setup{connect: s.connect, pipe: true, environ: []string{"NEKOQ_TIMEOUT=1m"}}, strings.Fields(line)...)
}

// commandWith scripts a command that has these results.
func commandWith(results ...api.Result) script {
	return script{
		api.Dispatch.Method:      {api.Command{ID: 7, Message: api.Message{Command: "disk"}, Total: len(results)}},
		api.FollowCommand.Method: {[]any{api.Progress{Results: results, Done: true}}},
	}
}

func TestHostRunSendsItsFlags(t *testing.T) {
	s := serveScript(t, commandWith(api.Result{Host: "web1", State: api.OK}))
	r := s.run(t, "host run reload nginx -l role=web,zone=a --hosts web1 --area prod --deep --timeout 5m --expire 1h --batch 10% --max-failed 0 --key k -- -x")
	require.Equal(t, exit.OK, r.code, r.errOut)
	assert.JSONEq(t, `{"hosts":["web1"],"labels":{"role":"web","zone":"a"},"area":"prod","deep":true,"command":"reload","args":["nginx","-x"],
		"timeout":"5m0s","expire":"1h0m0s","batch":"10%","max_failed":0,"key":"k"}`, s.received(api.Dispatch.Method)[0])
}

func TestHostRunRejectsBadCommandLines(t *testing.T) {
	s := serveScript(t, commandWith())
	for line, want := range map[string]string{
		"host run disk":                                                      "no host selected",
		"host run --all":                                                     "missing COMMAND",
		"host run disk -l role":                                              "want NAME=VALUE",
		"host run disk -l role=web -l role=db":                               `already has the value "web"`,
		"host run disk -l role=web --hosts=":                                 "--hosts",
		"host run disk --all --area=":                                        "--area",
		"host run disk --all --timeout 0":                                    "--timeout",
		"host run disk --all --max-failed 0":                                 "--max-failed needs --batch",
		"host run disk a b\xff --all":                                        "argument 2",
		"host run disk --all --key \xff":                                     "--key",
		"host call resize @/dev/zero --all":                                  "limit of 65536 bytes",
		"host output 7 eu/de/db1":                                            `host "db1" is in the attached cluster "eu/de"`,
		"host run --retry 7 --all":                                           "repeats the earlier command as it was",
		"host run --retry x":                                                 "the ID of a command",
		"host call command --all":                                            `use "nekoq host run"`,
		"host call resize @missing --all":                                    "no such file",
		"host call resize --all " + strings.Repeat("x", api.MaxInputBytes+1): "the maximum is 65536",
	} {
		r := s.run(t, line)
		assert.Equal(t, exit.Usage, r.code, want)
		assert.Contains(t, r.errOut, want)
	}
	assert.Empty(t, s.received(api.Dispatch.Method))
}

// See salt#31739 and salt#30528.
func TestHostRunKeepsStreamsApartAndNamesFailedHosts(t *testing.T) {
	r := serveScript(t, commandWith(
		api.Result{Host: "web1", State: api.Failed, ExitStatus: new(3), Stdout: "a\nb", Stderr: "full\n"},
		api.Result{Host: "web2", State: api.Offline},
		api.Result{Host: "eu", State: api.Failed, Children: []api.Result{
			{Host: "db1", State: api.OK, Stdout: "c\n"},
			{Host: "de", State: api.Failed, Children: []api.Result{{Host: "db2", State: api.TimedOut}}},
		}},
	)).run(t, "host run disk --all --deep")

	assert.Equal(t, exit.Error, r.code)
	assert.Equal(t, "web1 | a\nweb1 | b\neu/db1 | c\n", r.out)
	assert.Equal(t, `nekoq: command 7: disk on 3 hosts
nekoq: [1/3] web1: failed with exit status 3
web1 | full
nekoq: [2/3] web2: offline
nekoq: [3/3] eu: failed
nekoq:   eu/db1: ok
nekoq:   eu/de: failed
nekoq:     eu/de/db2: timed out
nekoq: 0 of 3 hosts ok; failed: web1; offline: web2; timed out: eu/de/db2
`, r.errOut)
}

// salt#57357.
func TestHostRunFailsWithoutHosts(t *testing.T) {
	empty := api.Result{Host: "de", State: api.OK, Code: api.CodeNoHosts}
	eu := api.Result{Host: "eu", State: api.OK, Children: []api.Result{empty}}
	r := serveScript(t, commandWith(eu)).run(t, "host run disk -l role=wbe --deep")
	assert.Equal(t, exit.NotFound, r.code)
	assert.NotContains(t, r.errOut, "1 of 1 host ok")
	assert.Equal(t, exit.OK, serveScript(t, commandWith(eu, api.Result{Host: "web1", State: api.OK})).run(t, "host run disk -l role=web --deep").code)
}

func TestHostRunSaysThatAKeyRanNothing(t *testing.T) {
	script := commandWith(api.Result{Host: "web1", State: api.OK})
	script[api.Dispatch.Method] = append(script[api.Dispatch.Method], api.Command{ID: 7, Total: 1, Outcomes: map[string]int{api.OK: 1}})
	s := serveScript(t, script)

	assert.NotContains(t, s.run(t, "host run disk --all --key k").errOut, "earlier command")
	r := s.run(t, "host run disk --all --key k")
	assert.Equal(t, exit.OK, r.code)
	assert.Contains(t, r.errOut, "nothing runs again: this key belongs to the earlier command 7")
}

func TestHostRunSurvivesLostResponsesAndStreams(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		web1, web2 := api.Result{Host: "web1", State: api.OK, Stdout: "1"}, api.Result{Host: "web2", State: api.OK, Stdout: "2"}
		script := commandWith(web1, web2)
		script[api.Dispatch.Method] = append([]any{errs.New(errs.OutcomeUnknown, "the leader changed")}, script[api.Dispatch.Method]...)
		broken := []any{api.Progress{Results: []api.Result{web1}}, errs.New(errs.Unavailable, "the node is stopping")}
		script[api.FollowCommand.Method] = append([]any{broken}, script[api.FollowCommand.Method]...)

		s := serveScript(t, script)
		r := s.run(t, "host run disk --all")
		assert.Equal(t, exit.OK, r.code, r.errOut)
		assert.Equal(t, "web1 | 1\nweb2 | 2\n", r.out)

		requests := s.received(api.Dispatch.Method)
		require.Len(t, requests, 2)
		assert.Contains(t, requests[0], `"key"`)
		assert.Equal(t, requests[0], requests[1])
	})
}

func TestHostRunPrintsTheWholeOutput(t *testing.T) {
	script := commandWith(api.Result{Host: "web1", State: api.OK, Stdout: "end\n", More: true})
	script[api.GetOutput.Method] = []any{api.Output{Stdout: []byte("start\nend\n")}}
	s := serveScript(t, script)
	assert.Equal(t, "web1 | start\nweb1 | end\n", s.run(t, "host run disk --all").out)
	assert.JSONEq(t, `{"command":"7","host":"web1","state":"ok","stdout":"start\nend\n"}`, s.run(t, "host run disk --all -o json").out)

	script = commandWith(api.Result{Host: "web1", State: api.OK, Stdout: "end\n", More: true})
	script[api.GetOutput.Method] = []any{errs.New(errs.NotFound, "the output is gone")}
	r := serveScript(t, script).run(t, "host run disk --all")
	assert.Equal(t, "web1 | end\n", r.out)
	assert.Contains(t, r.errOut, "web1: only the end of the output is available")
}

func TestHostOutputCannotControlTheTerminal(t *testing.T) {
	const text = "\x1b]0;title\a\u009b2J\rok\u202e\tgrüße\n"
	s := serveScript(t, commandWith(api.Result{Host: "web1", State: api.Failed, Error: "\x1b[2J", Stdout: text}))

	r := run(t, setup{connect: s.connect}, "host", "run", "disk", "--all")
	assert.Equal(t, `web1 | \x1b]0;title\a\u009b2J\rok\u202e`+"\tgrüße\n", r.out)
	assert.NotContains(t, r.errOut, "\x1b")
	assert.Equal(t, "web1 | "+text, s.run(t, "host run disk --all").out, "a pipe gets the text as it is")
}
