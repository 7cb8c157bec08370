// Command bench compares NekoQ's speed and memory with other products ("peers") on the same machine: for
// example etcd for durable puts and linearizable gets, and a bare gin handler for REST. Runs alternate
// between the sides of a comparison. The output gives ratios of medians, and states what each side syncs
// to disk before it responds.
//
// The command starts every server itself, in temporary directories and on loopback or in private network
// namespaces. It limits the clients and duration of every load. `make bench` runs it.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"nekoq/services/testkit/process"
)

// ginEnv is the environment variable that makes this program run serveGin at the given address.
const ginEnv = "NEKOQ_BENCH_GIN"

// ownProgram is the path with which this program starts itself in another role.
const ownProgram = "/proc/self/exe"

// settings holds the command-line flags, which parseFlags describes, and the state shared by all benchmarks.
type settings struct {
	duration time.Duration
	rounds   int
	clients  []int
	nodes    []int
	parts    map[string]bool
	keys     int
	leases   int

	messageCount, backlogSize, queueCount, backupMiB int
	idleConnections, idleBacklog                     int
	subscribers, devices                             int

	burstJobs, idleJobs, kills int
	steadyDuration             time.Duration

	capacityScale float64
	idleInterval  time.Duration

	rows, transactionRows int
	spanCount             int

	sdk sdkSettings

	etcd            string
	nats            string
	rabbitmq        string
	nekoq           string
	base            string
	only            string
	set             []string
	scatter         bool
	etcdConnections int
	match           *regexp.Regexp // nil selects every operation
	dir             string
	inZones         bool // this is the child process of measureZones

	peers   []string       // products and versions of the peers that have run
	charted []clientResult // the rows that have run, for -chart

	profile, serverProfile, chart string
}

func main() {
	if addr := os.Getenv(dnsEnv); addr != "" {
		exitOnError(serveDNS(addr))
	}
	if addr := os.Getenv(ginEnv); addr != "" {
		exitOnError(serveGin(addr))
	}
	if version := os.Getenv(appEnv); version != "" {
		exitOnError(serveApp(version))
		return
	}
	if addrs := os.Getenv(proberEnv); addrs != "" {
		exitOnError(runProber(strings.Split(addrs, ",")))
		return
	}
	if os.Getenv(delayLineEnv) != "" {
		exitOnError(runDelayLine())
		return
	}

	s, err := parseFlags()
	if err != nil {
		exitOnError(err)
	}
	if os.Getenv(zonesEnv) != "" {
		s.inZones, s.parts = true, map[string]bool{"zones": true}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	exitOnError(s.runParts(ctx))
}

func exitOnError(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func parseFlags() (*settings, error) {
	var s settings
	clients := flag.String("clients", "1,64,1000", "numbers of concurrent clients (1 to 2000); the rows of the parts clients, secure, delivery and zones have their own")
	nodes := flag.String("nodes", "1,3", "cluster sizes (1 to 5), for the parts that have no fixed one")
	parts := flag.String("parts",
		"clients,secure,delivery,zones,isolation,kv,tls,peers,etcd,rest,dns,ids,failover,start,million,capacity,idle,replicas,expiry,mq,nats,mqtt,rabbitmq,amqp-memory,amqp-queues,amqp-vhosts,scale,naming,jobs,ledger,jobpeers,trust,backup,recovery,migrate,cut-over,package,sdk-python,sdk-typescript,celery,bullmq,sdk-keys,prefetch,launch,consul,noisy",
		"what to measure, separated by commas; test/bench/README.md describes each part: "+strings.Join(s.partNames(), ", "))
	flag.DurationVar(&s.duration, "duration", 2*time.Second, "counted time of one run (100ms to 30s); unless it is given, the parts celery, bullmq, sdk-keys, prefetch, launch and consul use 1s")
	flag.IntVar(&s.rounds, "rounds", 3,
		"runs a side; the median counts (at most 200). From 10 on, the ratio is the mean over the rounds, with its 95 % confidence interval")

	flag.IntVar(&s.keys, "keys", 1_000_000, "keys of the parts million, migrate and cut-over (1 to 100000000)")
	flag.IntVar(&s.leases, "leases", 100_000, "leases of the part expiry (100 to 1000000)")
	flag.IntVar(&s.messageCount, "messages", 100_000,
		"messages of the part scale, and of a queue that is filled to be taken (10000 to 100000000)")
	flag.IntVar(&s.backlogSize, "backlog", 30_000,
		"messages that the consumers of the parts clients, secure and zones drain in a round (1000 to 1000000, in hundreds)")
	flag.IntVar(&s.queueCount, "queues", 10_000, "queues of the part amqp-queues (1 to 100000)")
	flag.IntVar(&s.idleConnections, "idle-connections", 2000, "connections of the part amqp-memory (0 to 10000)")
	flag.IntVar(&s.idleBacklog, "idle-backlog", 1_000_000, "messages of the part amqp-memory (0 to 3000000, in hundreds)")
	flag.IntVar(&s.subscribers, "subscribers", 1000, "subscribers of the fan-out of the part mqtt (1 to 5000)")
	flag.IntVar(&s.devices, "devices", 10_000, "connections of the part mqtt, which also stores ten times so many sessions (1 to 50000)")
	flag.IntVar(&s.backupMiB, "backup-mib", 1024, "size of the state in the parts backup and recovery, in MiB (1 to 65536)")
	flag.IntVar(&s.burstJobs, "burst-jobs", 10_000, "jobs that are due in the same second (1 to 100000)")
	flag.IntVar(&s.idleJobs, "idle-jobs", 100_000, "jobs that are not due (1 to 10000000)")
	flag.DurationVar(&s.steadyDuration, "pace", 10*time.Second, "how long jobs are due every second, with a row for each minute (1s to 1h)")
	flag.IntVar(&s.kills, "kills", 3, "leaders that the part ledger kills, one every 30 s (1 to 120)")
	flag.IntVar(&s.rows, "rows", 200_000, "records of a round of the pipeline parts that measure CPU time, and of pipeline-copy-time (1000 to 10000000, in thousands)")
	flag.IntVar(&s.transactionRows, "transaction-rows", 5_000_000, "rows of the one transaction of the part pipeline-memory (1 to 50000000)")
	flag.Float64Var(&s.capacityScale, "capacity-scale", 1, "factor for all sizes of the parts capacity, agents, replicas and idle (0.01 to 10)")
	flag.DurationVar(&s.idleInterval, "idle-interval", defaultIdleInterval, "measured time of each row of the part idle (a multiple of 10s, up to 1h)")
	flag.IntVar(&s.spanCount, "spans", 1_000_000,
		"spans of a round of the part spans; the parts trace and span-search store up to ten times so many (10000 to 5000000)")
	s.sdk.defineFlags()

	flag.StringVar(&s.nekoq, "nekoq", "", "a built nekoq binary; built from this tree if empty")
	flag.StringVar(&s.base, "base", "",
		"compare with this commit of NekoQ instead: processor time for the parts "+strings.Join(baseParts, ", "))
	flag.StringVar(&s.etcd, "etcd", "",
		"the etcd server to compare with; if empty, "+etcdVersion+" is built once into the user's cache directory")
	flag.StringVar(&s.nats, "nats", "", "the nats-server to compare with; if empty, the version that NekoQ embeds is built")
	flag.StringVar(&s.rabbitmq, "rabbitmq", "",
		"RabbitMQ's own start script, not Debian's wrapper that changes the user; if empty, the one that .ci/deps installs into the user's cache directory")
	flag.StringVar(&s.only, "only", "",
		"run one side only, by its name in the tables, such as nekoq, etcd or jetstream; every selected part must have it")
	flag.Func("match",
		"measure only the operations whose name this regular expression finds; parts without named operations run whole", func(v string) (err error) {
			s.match, err = regexp.Compile(v)
			return err
		})
	flag.IntVar(&s.etcdConnections, "etcd-connections", 16,
		"most connections of etcd's client (1 to 256): the part kv uses the best of 1, 4, 16 and so on up to it, other parts all")
	flag.BoolVar(&s.scatter, "scatter", false, "put the keys of the parts million and capacity in no order")
	flag.Func("set", "key=value for every NekoQ node, such as cluster.log_store=bolt; may be repeated", func(v string) error {
		s.set = append(s.set, v)
		return nil
	})
	flag.StringVar(&s.profile, "profile", "", "write a CPU profile of this process, the load generator, to this file; the part zones adds .zones to the name")
	flag.StringVar(&s.serverProfile, "server-profile", "",
		"write a CPU profile of each NekoQ node into this directory, for the counted time of the last round of each row of the parts clients, secure, delivery, zones, isolation and capacity, and of the event logs of recovery")
	flag.StringVar(&s.chart, "chart", "", "write the ratios of the parts clients and delivery to this file, as an SVG bar chart; not with -only")

	flag.Parse()
	if flag.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q: select parts with -parts, and separate the items of a list with commas", flag.Arg(0))
	}
	if s.duration < 100*time.Millisecond || s.duration > 30*time.Second || s.rounds < 1 || s.rounds > 200 {
		return nil, fmt.Errorf("-duration must be 100ms to 30s and -rounds 1 to 200")
	}
	if s.keys < 1 || s.keys > 100_000_000 {
		return nil, fmt.Errorf("-keys must be 1 to 100000000")
	}
	if s.leases < 100 || s.leases > 1_000_000 {
		return nil, fmt.Errorf("-leases must be 100 to 1000000")
	}
	if s.messageCount < 10_000 || s.messageCount > 100_000_000 || s.queueCount < 1 || s.queueCount > 100_000 {
		return nil, fmt.Errorf("-messages must be 10000 to 100000000 and -queues 1 to 100000")
	}
	if s.backlogSize < 1000 || s.backlogSize > 1_000_000 || s.backlogSize%100 != 0 {
		return nil, fmt.Errorf("-backlog must be a multiple of 100 from 1000 to 1000000")
	}
	if s.idleConnections < 0 || s.idleConnections > 10_000 || s.idleBacklog < 0 || s.idleBacklog > 3_000_000 || s.idleBacklog%100 != 0 {
		return nil, fmt.Errorf("-idle-connections must be 0 to 10000, and -idle-backlog a multiple of 100 up to 3000000")
	}
	if s.backupMiB < 1 || s.backupMiB > 1<<16 {
		return nil, fmt.Errorf("-backup-mib must be 1 to 65536")
	}
	if s.burstJobs < 1 || s.burstJobs > 100_000 || s.idleJobs < 1 || s.idleJobs > 10_000_000 {
		return nil, fmt.Errorf("-burst-jobs must be 1 to 100000 and -idle-jobs 1 to 10000000")
	}
	if s.steadyDuration < time.Second || s.steadyDuration > time.Hour || s.kills < 1 || s.kills > 120 {
		return nil, fmt.Errorf("-pace must be 1s to 1h and -kills 1 to 120")
	}
	if s.rows < 1000 || s.rows > 10_000_000 || s.rows%1000 != 0 || s.transactionRows < 1 || s.transactionRows > 50_000_000 {
		return nil, fmt.Errorf("-rows must be a multiple of 1000 up to 10000000, and -transaction-rows 1 to 50000000")
	}
	if s.spanCount < 10_000 || s.spanCount > 5_000_000 {
		return nil, fmt.Errorf("-spans must be 10000 to 5000000")
	}
	if s.etcdConnections < 1 || s.etcdConnections > 256 {
		return nil, fmt.Errorf("-etcd-connections must be 1 to 256")
	}
	for _, list := range []struct {
		flag string
		text string
		max  int
		to   *[]int
	}{{"clients", *clients, 2000, &s.clients}, {"nodes", *nodes, 5, &s.nodes}} {
		var err error
		if *list.to, err = parseNumbers(list.text, 1, list.max); err != nil {
			return nil, fmt.Errorf("-%s %q: %w", list.flag, list.text, err)
		}
	}

	if err := s.selectParts(*parts); err != nil {
		return nil, err
	}
	for _, check := range []func() error{s.checkBase, s.checkClients, s.checkCapacity, idlePart{&s}.check, s.checkOnly, s.checkMQTT, s.checkSDK} {
		if err := check(); err != nil {
			return nil, err
		}
	}
	return &s, nil
}

func parseNumbers(list string, least, most int) (numbers []int, _ error) {
	for field := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(field)
		if err != nil || n < least || n > most {
			return nil, fmt.Errorf("want numbers from %d to %d, separated by commas", least, most)
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

// runParts runs the parts that -parts selects, or the comparison that -base requests.
func (s *settings) runParts(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "nekoq-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	s.dir = dir

	if s.nekoq == "" && s.base == "" {
		if s.nekoq, err = process.Build(ctx, dir, "nekoq/cmd/nekoq"); err != nil {
			return err
		}
	}
	if s.base != "" {
		return s.compareWithBase(ctx)
	}

	if !s.inZones {
		fmt.Printf("%s a run, %d runs a side, alternating; ratios of medians.\n%s\nLoad average at the start: %s\n",
			s.duration, s.rounds, legend, loadAverage())
	}

	if s.serverProfile != "" {
		if err := os.MkdirAll(s.serverProfile, 0o755); err != nil {
			return err
		}
		s.set = append(s.set, "http.pprof=true")
	}
	if s.profile != "" {
		f, err := os.Create(s.profile)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	return s.runSelected(ctx)
}

// runSelected runs the selected parts. It continues after a part has failed.
func (s *settings) runSelected(ctx context.Context) error {
	var failed []string
	for _, part := range s.allParts() {
		if !s.parts[part.name] || ctx.Err() != nil {
			continue
		}
		if err := part.run(ctx); err != nil {
			fmt.Fprintf(os.Stderr, "bench: %s: %v\n", part.name, err)
			failed = append(failed, part.name)
		}
	}

	if s.chart != "" && !s.inZones && ctx.Err() == nil {
		if err := writeChart(s.chart, s.charted); err != nil {
			fmt.Fprintf(os.Stderr, "bench: -chart: %v\n", err)
			failed = append(failed, "chart")
		}
	}
	if len(s.peers) > 0 {
		fmt.Printf("\nPeers: %s.\n", strings.Join(s.peers, "; "))
	}
	if len(failed) > 0 {
		return fmt.Errorf("failed parts: %s", strings.Join(failed, ", "))
	}
	return ctx.Err()
}

// loadAverage returns the system's load average, which shows whether other work may disturb the results.
func loadAverage() string {
	b, _ := os.ReadFile("/proc/loadavg")
	return strings.TrimSpace(string(b))
}

// side is one of the two products or configurations in a comparison.
type side struct {
	name string
	op   op
	cpu  func() time.Duration // cumulative CPU time of the side's servers
}

const (
	rowFormat = "| %-29s | %7s | %-7s | %8s | %9s | %9s | %9s | %9s | %5s |\n"
	legend    = "µs/op: processor time of all servers and of the load generator for each operation, which other work on the machine does not change."
)

// printHeader prints the title and the Markdown table header of a comparison.
func printHeader(title string) {
	fmt.Printf("\n## %s\n\n", title)
	fmt.Printf(rowFormat, "operation", "clients", "side", "ops/s", "p50", "p99", "server µs", "client µs", "ratio")
	fmt.Println("|---|---|---|---|---|---|---|---|---|")
}

// compare runs the sides in turn and prints their medians and the ratio of the
// first to the second.
func (s *settings) compare(ctx context.Context, opName string, clients int, a, b side) error {
	return s.compareWithBackground(ctx, opName, clients, a, b, func(context.Context) func() { return func() {} })
}

// compareWithBackground is like compare, but runs a background load while side a is measured.
// startBackground starts that load and returns a function that stops it.
func (s *settings) compareWithBackground(
	ctx context.Context, opName string, clients int, a, b side, startBackground func(context.Context) (stop func()),
) error {
	if !s.opSelected(opName) {
		return nil
	}

	var runsA, runsB []measurement
	for range s.rounds {
		for _, x := range []struct {
			side side
			to   *[]measurement
		}{{a, &runsA}, {b, &runsB}} {
			if s.only != "" && s.only != x.side.name {
				continue
			}
			stop := func() {}
			if x.to == &runsA {
				stop = startBackground(ctx)
			}
			r, err := runLoad(ctx, clients, s.duration, x.side.op, x.side.cpu)
			stop()
			if err != nil {
				return fmt.Errorf("%s, %d clients, %s: %w", opName, clients, x.side.name, err)
			}
			*x.to = append(*x.to, r)
		}
	}

	printMedians(opName, clients, [2]string{a.name, b.name}, [2][]measurement{runsA, runsB})
	return nil
}

// printMedians prints a row for each side that has run, and the ratio of the first to the second.
func printMedians(opName string, clients int, names [2]string, runs [2][]measurement) {
	for i, rs := range runs {
		if len(rs) == 0 {
			continue
		}
		m, ratio := medianByRate(rs), ""
		if i == 1 && len(runs[0]) > 0 {
			ratio = formatRatio(runs[0], rs)
		}
		fmt.Printf(rowFormat, opName, strconv.Itoa(clients), names[i], fmt.Sprintf("%.0f", m.rate()), formatLatency(m.p50), formatLatency(m.p99),
			fmt.Sprintf("%.1f", m.microsPerOp(m.server)), fmt.Sprintf("%.1f", m.microsPerOp(m.client)), ratio)
	}
}

func formatLatency(d time.Duration) string {
	if d == 0 {
		return "" // single operations were not timed
	}
	return d.Round(time.Microsecond).String()
}

// sideSelected reports whether -only allows the named side.
func (s *settings) sideSelected(side string) bool { return s.only == "" || s.only == side }

// opSelected reports whether -match allows the named operation.
func (s *settings) opSelected(opName string) bool {
	return s.match == nil || s.match.MatchString(opName)
}

func newTable() *tabwriter.Writer { return tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0) }

// startBareGin runs serveGin in a child process.
func (s *settings) startBareGin(addr string) (*process.Process, error) {
	exe, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return process.Start(s.dir, "gin", []string{ginEnv + "=" + addr}, exe)
}

// startCluster starts NekoQ in the subdirectory name. With zero nodes it starts a LocalSwitch.
func (s *settings) startCluster(ctx context.Context, name string, nodes int, set ...string) (*nekoqSide, error) {
	dir := filepath.Join(s.dir, name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return startNekoq(ctx, process.Options{Bin: s.nekoq, Dir: dir, Nodes: nodes, Set: append(set, s.set...)})
}
