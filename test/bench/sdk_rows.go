package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/peer/trust"
	"nekoq/services/testkit/process"

	access "nekoq/services/access/api"
)

// sdkSettings holds the flags of the parts that compare the SDKs with their peers.
type sdkSettings struct {
	tree               string
	callers, bodySizes []int
	secure             bool

	enduranceCalls    int
	enduranceInPython bool
}

func (s *sdkSettings) defineFlags() {
	s.callers, s.bodySizes = []int{1, 50}, []int{smallTask, 64 << 10}

	flag.Func("sdk", "measure the Python and TypeScript SDKs of this checkout, in which npm run build has run; this tree's if empty", func(v string) (err error) {
		s.tree, err = filepath.Abs(v)
		return err
	})
	flag.Func("callers", "numbers of concurrent callers in the parts celery, bullmq and sdk-keys (1 to 2000; default 1,50)", func(v string) (err error) {
		s.callers, err = parseNumbers(v, 1, 2000)
		return err
	})
	flag.Func("body-bytes", "sizes of tasks in the parts celery and bullmq (200 to 1000000; default 200,65536)", func(v string) (err error) {
		s.bodySizes, err = parseNumbers(v, smallTask, 1_000_000)
		return err
	})
	flag.BoolVar(&s.secure, "sdk-secure", false,
		"in the parts celery, bullmq, sdk-keys, prefetch and launch, give NekoQ three nodes with TLS and authentication; a peer keeps one plain node")
	flag.IntVar(&s.enduranceCalls, "endurance-calls", 5_000_000, "enqueues and puts of the part endurance (10 to 50000000)")
	flag.BoolVar(&s.enduranceInPython, "endurance-python", false, "run the part endurance with the Python SDK instead of the TypeScript one")
}

// checkSDK rejects the values that the parts of the SDKs cannot honour.
func (s *settings) checkSDK() error {
	if s.sdk.enduranceCalls < 10 || s.sdk.enduranceCalls > 50_000_000 {
		return fmt.Errorf("-endurance-calls %d: want 10 to 50000000", s.sdk.enduranceCalls)
	}
	if s.parts["endurance"] && !s.opSelected("enqueue") && !s.opSelected("put") {
		return errors.New("no row of the part endurance passes -match; the rows are enqueue and put")
	}
	for _, name := range []string{"consul", "endurance"} {
		if s.sdk.secure && s.parts[name] {
			return fmt.Errorf("-sdk-secure: the part %s always has one node; select other parts with -parts", name)
		}
	}
	return nil
}

// describeNodes returns the part of a table's title that says on what the sides run.
func (s *sdkSettings) describeNodes() string {
	if s.secure {
		return "three nodes with TLS and authentication beside one plain node; all sync each write"
	}
	return "one node each, which syncs each write"
}

const (
	taskQueue = "tasks" // names the queue, the job and its worker queue
	smallTask = 200     // bytes
)

// backend is the running servers of one side.
type backend struct {
	env   []string // tells a program how to reach them
	cpu   func() time.Duration
	stop  func()
	nekoq *nekoqSide // nil for a peer
}

// startSDKBackend starts NekoQ as -sdk-secure selects.
func (s *settings) startSDKBackend(ctx context.Context) (*backend, error) {
	if s.sdk.secure {
		return s.startNekoqBackend(ctx, 3, startSecureNekoq)
	}
	return s.startNekoqBackend(ctx, 1, startNekoq)
}

func (s *settings) startNekoqBackend(
	ctx context.Context, nodes int, start func(context.Context, process.Options) (*nekoqSide, error), set ...string,
) (*backend, error) {
	dir, err := os.MkdirTemp(s.dir, "nekoq-")
	if err != nil {
		return nil, err
	}
	neko, err := start(ctx, process.Options{Bin: s.nekoq, Dir: dir, Nodes: nodes, Set: slices.Concat(set, s.set)})
	if err != nil {
		return nil, err
	}

	env, err := neko.prepareForSDK(ctx)
	if err != nil {
		neko.close()
		return nil, err
	}
	return &backend{env, neko.cpu, neko.close, neko}, nil
}

// prepareForSDK creates the queue and the job, and a user if the cluster is secure. It returns a client's environment.
func (s *nekoqSide) prepareForSDK(ctx context.Context) ([]string, error) {
	// A long run of large tasks would exceed the default limit of a backlog.
	if _, err := s.c.MQ().CreateQueue(ctx, taskQueue, client.QueueSpec{MaxBytes: 64 << 30}); err != nil {
		return nil, err
	}
	job := client.JobSpec{Concurrency: api.Allow, Target: api.Target{Worker: &api.WorkerTarget{Queue: taskQueue}}}
	if _, err := s.c.Jobs().Set(ctx, "default", taskQueue, job); err != nil {
		return nil, err
	}

	env := []string{"NEKOQ_URL=", "NEKOQ_ENDPOINTS=" + strings.Join(process.Endpoints(s.nodes), ",")}
	if s.nodes[0].TLS == nil {
		return env, nil
	}

	role := access.SetRoleRequest{Role: "bench", Rules: []string{
		"allow read,write key/bench/*", "allow read,write,delete,admin queue/" + taskQueue,
		"allow read,write job/default/" + taskQueue, "allow write worker/default", "allow write worker/default/" + taskQueue,
	}}
	if _, err := client.Call(ctx, s.c, &access.SetRole, &role); err != nil {
		return nil, err
	}
	token, err := s.createUserWithToken(ctx, role.Role, rand.Text())
	return append(env, "NEKOQ_TOKEN="+token, "NEKOQ_CA="+filepath.Join(s.nodes[0].Dir, trust.Folder, trust.AuthorityFile)), err
}

// contender is one side of a row, which is ready for its runs.
type contender interface {
	// run measures for about d.
	run(ctx context.Context, d time.Duration) (measurement, error)
	close()
}

// sdkRow is a comparison whose sides have their own servers and clients.
type sdkRow struct {
	name    string
	callers int
	sides   [2]string
	open    func(ctx context.Context, side string) (contender, error)
}

// measureSDKRows prints a table of the selected rows. It continues after a row has failed.
func (s *settings) measureSDKRows(ctx context.Context, title string, rows []sdkRow) (failures error) {
	var names []string
	for _, row := range rows {
		names = append(names, row.name)
	}
	if len(s.parts) == 1 && !slices.ContainsFunc(names, s.opSelected) {
		return fmt.Errorf("no row passes -match; the rows are:\n  %s", strings.Join(names, "\n  "))
	}

	printHeader(fmt.Sprintf("%s; %s a run", title, s.sdkRunTime()))
	for _, row := range rows {
		if !s.opSelected(row.name) || ctx.Err() != nil {
			continue
		}
		if err := s.measureSDKRow(ctx, row); err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", row.name, err))
		}
	}
	return failures
}

// sdkRunTime returns -duration if it is given. The default is shorter than that of other parts, because there are many rows.
func (s *settings) sdkRunTime() time.Duration {
	d := time.Second
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "duration" {
			d = s.duration
		}
	})
	return d
}

func (s *settings) measureSDKRow(ctx context.Context, row sdkRow) error {
	var contenders [2]contender
	for i, side := range row.sides {
		if !s.sideSelected(side) {
			continue
		}
		c, err := row.open(ctx, side)
		if err != nil {
			return fmt.Errorf("start %s: %w", side, err)
		}
		defer c.close()
		contenders[i] = c

		if _, err := c.run(ctx, s.sdkRunTime()); err != nil {
			return fmt.Errorf("warm up %s: %w", side, err)
		}
	}

	var runs [2][]measurement
	for range s.rounds {
		for i, c := range contenders {
			if c == nil {
				continue
			}
			m, err := c.run(ctx, s.sdkRunTime())
			if err != nil {
				return fmt.Errorf("%s: %w", row.sides[i], err)
			}
			runs[i] = append(runs[i], m)
		}
	}

	printMedians(row.name, row.callers, row.sides, runs)
	return nil
}

// sdkClient is a program in the role "client", with its servers.
type sdkClient struct {
	*backend
	language language
	side     string
	program  *program
	ledger   *taskLedger
}

// startSDKClient takes the servers over: it stops them if it fails.
func (s *settings) startSDKClient(ctx context.Context, l language, side string, servers *backend, bodySize int) (_ *sdkClient, err error) {
	defer func() {
		if err != nil {
			servers.stop()
		}
	}()

	dir, err := os.MkdirTemp(s.dir, side+"-client-")
	if err != nil {
		return nil, err
	}
	body, ledger := filepath.Join(dir, "body.json"), &taskLedger{path: filepath.Join(dir, "ledger")}
	if err := errors.Join(os.WriteFile(body, taskBody(bodySize), 0o600), os.WriteFile(ledger.path, nil, 0o600)); err != nil {
		return nil, err
	}
	servers.env = append(servers.env, "BENCH_BODY="+body, "BENCH_LEDGER="+ledger.path)

	p, err := l.start(ctx, side, "client", servers.env)
	if err != nil {
		return nil, err
	}
	c := &sdkClient{servers, l, side, p, ledger}
	if servers.nekoq != nil {
		return c, nil
	}

	peer, err := p.call(request{Operation: "version"})
	if err != nil {
		return nil, err
	}
	s.recordPeer(peer.Version)
	return c, nil
}

// measure makes a request, and counts the CPU time of the client and its helpers as the client's.
func (c *sdkClient) measure(r request, helpers ...*program) (measurement, error) {
	clientCPU := func() time.Duration {
		sum := c.program.cpu()
		for _, p := range helpers {
			sum += p.cpu()
		}
		return sum
	}

	server, client := c.cpu(), clientCPU()
	result, err := c.program.call(r)
	return measurement{
		ops: result.Count, took: fromSeconds(result.Seconds), p50: fromSeconds(result.P50), p99: fromSeconds(result.P99),
		server: c.cpu() - server, client: clientCPU() - client,
	}, err
}

func (c *sdkClient) close() {
	c.program.stop()
	c.stop()
}

func formatCallers(n int) string {
	if n == 1 {
		return "1 caller"
	}
	return fmt.Sprintf("%d callers", n)
}
