package binary_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/client"
	mqapi "nekoq/mq/api"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

var patience = flag.Duration("patience", wait.Timeout, "how long the stream ledger waits for a message, a replica or a member")

const (
	fullReplicas = 3
	durableName  = "worker"

	// attemptTimeout limits one request, since JetStream does not respond while it has no leader. All requests are repeated.
	attemptTimeout = 3 * time.Second
	clientPause    = 20 * time.Millisecond
)

// ledger publishes numbered messages to streams and event logs, and records which were acknowledged.
type ledger struct {
	*cluster
	accounts    []*account
	stopClients func()
}

// account is the record of one stream or event log. A stream also has a durable consumer.
type account struct {
	name  string
	isLog bool
	ways  []way

	mu       sync.Mutex
	last     int                     // the last number that was sent
	acked    map[string]map[int]bool // by the server, for each way
	once     map[int]bool            // sent with QoS 2, whether acknowledged or not
	consumed map[int]bool
}

func newAccount(name string, isLog bool, ways []way) *account {
	a := &account{name: name, isLog: isLog, ways: ways, acked: map[string]map[int]bool{}, once: map[int]bool{}, consumed: map[int]bool{}}
	for _, w := range ways {
		a.acked[w.name] = map[int]bool{}
	}
	return a
}

func newLedger(c *cluster) *ledger {
	l := &ledger{cluster: c, stopClients: func() {}}
	c.T.Cleanup(func() {
		l.stopClients()
		if c.T.Failed() {
			l.report()
		}
	})
	return l
}

// open creates an event log with a job that publishes to it, and a stream with a durable consumer.
func (l *ledger) open(prefix string, replicas int) {
	log, stream := prefix+"-log", prefix+"-stream"
	l.await("the streams are created", func(js jetstream.JetStream) error {
		ctx, cancel := context.WithTimeout(l.T.Context(), 5*attemptTimeout)
		defer cancel()
		s, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: stream, Replicas: replicas, Compression: jetstream.S2Compression})
		if err != nil {
			return err
		}
		config := jetstream.ConsumerConfig{Durable: durableName, AckWait: 2 * time.Second}
		if replicas > 1 { // a count of its own must survive the rounds that leave one node
			config.Replicas = replicas
		}
		_, err = s.CreateOrUpdateConsumer(ctx, config)
		return err
	})
	l.write(l.Nodes[0], "PUT", "/v1/mq/topics/"+log, `{"kind":"log"}`)
	l.write(l.Nodes[0], "PUT", "/v1/scheduling/jobs/"+log,
		`{"concurrency":"allow","target":{"message":{"topic":"`+log+`","content":"{{.Params.number}}"}},"params":{"number":"0"}}`)

	l.accounts = append(l.accounts, newAccount(log, true /* isLog */, waysIntoLogs), newAccount(stream, false /* isLog */, []way{byJetStream}))
}

func (l *ledger) has(prefix string) bool {
	return slices.ContainsFunc(l.accounts, func(a *account) bool { return strings.HasPrefix(a.name, prefix) })
}

// restartClients connects the publishers and consumers to the current nodes. Each moves to the next node after an error.
func (l *ledger) restartClients() {
	l.stopClients()
	var nodes []process.Nekoq // copies, because rounds change the originals
	for _, n := range l.Nodes {
		nodes = append(nodes, *n)
	}

	ctx, cancel := context.WithCancel(l.T.Context())
	var clients sync.WaitGroup
	l.stopClients = func() {
		cancel()
		clients.Wait()
	}

	for i, a := range l.accounts {
		var roles []func(context.Context, *process.Nekoq)
		for _, w := range a.ways {
			roles = append(roles, a.publisherBy(w))
		}
		if !a.isLog {
			roles = append(roles, a.consume)
		}

		for j, untilError := range roles {
			clients.Go(func() {
				for next := i + j; ctx.Err() == nil; next++ {
					untilError(ctx, &nodes[next%len(nodes)])
					pause(ctx, 5*clientPause)
				}
			})
		}
	}
}

// requireIntact requires full replicas that accept writes and have every acknowledged message. It leaves the clients running.
func (l *ledger) requireIntact() {
	l.restartClients()
	l.requireReplicas()
	l.requireProgress()

	for _, a := range l.accounts {
		acked := map[string][]int{}
		for name, set := range a.acked {
			acked[name] = a.numbers(set)
		}
		l.await(a.name+" has every acknowledged message", func(js jetstream.JetStream) error {
			stored, err := l.read(js, a)
			if err != nil {
				return err
			}
			return checkStored(acked, a.numbers(a.once), stored)
		})
		if !a.isLog {
			wait.Within(l.T, *patience, "the consumer of "+a.name+" gets every acknowledged message", func() error {
				return checkIncluded(acked[byJetStream.name], a.numbers(a.consumed))
			})
		}
	}

	wait.Within(l.T, *patience, "no stream needs attention", l.checkNotices)
}

// requireProgress waits until every stream has acknowledged, on each of its ways, a message that was sent after the call.
func (l *ledger) requireProgress() {
	for _, a := range l.accounts {
		now := a.nextNumber()
		wait.Within(l.T, *patience, a.name+" acknowledges a message", func() error {
			for name, set := range a.acked {
				if acked := a.numbers(set); len(acked) == 0 || acked[len(acked)-1] < now {
					return fmt.Errorf("none of the latest publishes by %s succeeded", name)
				}
			}
			return nil
		})
	}
}

func (l *ledger) requireReplicas() {
	l.await("all streams and consumers have full replicas", func(js jetstream.JetStream) error {
		for _, a := range l.accounts {
			stream, err := a.info(js)
			if err == nil {
				err = l.checkGroup(stream.Cluster)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", a.name, err)
			}
			if a.isLog {
				continue
			}

			consumer, err := a.consumer(l.T.Context(), js)
			if err == nil {
				err = l.checkGroup(consumer.CachedInfo().Cluster)
			}
			if err != nil {
				return fmt.Errorf("the consumer of %s: %w", a.name, err)
			}
		}
		return nil
	})
}

// checkGroup requires a leader and current replicas on three nodes, or on all of a smaller cluster.
func (l *ledger) checkGroup(group *jetstream.ClusterInfo) error {
	if len(l.Nodes) == 1 && (group == nil || len(group.Replicas) == 0) {
		return nil // a standalone server names no leader
	}
	if group == nil {
		return errors.New("it is not replicated")
	}

	members, want := idsOf(l.Nodes), min(fullReplicas, len(l.Nodes))
	isBehind := func(p *jetstream.PeerInfo) bool {
		return !p.Current || p.Offline || p.Lag > 0 || !slices.Contains(members, nodeOf(p.Name))
	}
	if !slices.Contains(members, nodeOf(group.Leader)) || 1+len(group.Replicas) != want || slices.ContainsFunc(group.Replicas, isBehind) {
		return fmt.Errorf("want %d current replicas among %v, have %s", want, members, asJSON(group))
	}
	return nil
}

// nodeOf returns the node of a NATS server. The server of a node that reuses an ID has a suffix.
func nodeOf(server string) string {
	id, _, _ := strings.Cut(server, "~")
	return id
}

func (l *ledger) checkNotices() error {
	var attention peerapi.Attention
	if err := getJSON(l.Nodes[0], "/v1/system/attention", &attention); err != nil {
		return err
	}
	for _, n := range attention.Notices {
		if strings.HasPrefix(n.Code, "stream") {
			return fmt.Errorf("%s: %s", n.Code, n.Text)
		}
	}
	return nil
}

// checkStored requires the acknowledged numbers of each way, and none of once twice. All numbers are sorted.
func checkStored(acked map[string][]int, once, stored []int) error {
	for name, numbers := range acked {
		if err := checkIncluded(numbers, stored); err != nil {
			return fmt.Errorf("by %s: %w", name, err)
		}
	}

	for i := 1; i < len(stored); i++ {
		if stored[i] == stored[i-1] && slices.Contains(once, stored[i]) {
			return fmt.Errorf("%d was sent with QoS 2, and is stored twice", stored[i])
		}
	}
	return nil
}

// checkIncluded names the numbers of want that have lacks. Both are sorted.
func checkIncluded(want, have []int) error {
	missing := slices.DeleteFunc(slices.Clone(want), func(n int) bool {
		_, found := slices.BinarySearch(have, n)
		return found
	})
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%d of %d are missing, from %v to %d", len(missing), len(want), missing[:min(len(missing), 20)], missing[len(missing)-1])
}

// read returns the sorted numbers in a stream or event log.
func (l *ledger) read(js jetstream.JetStream, a *account) (numbers []int, err error) {
	if a.isLog {
		numbers, err = a.readLog(l.T.Context(), l.Nodes[0])
	} else {
		numbers, err = a.readStream(l.T.Context(), js)
	}
	slices.Sort(numbers)
	return numbers, err
}

// await repeats a check until it succeeds, each time with a new connection to the next node.
func (l *ledger) await(what string, check func(jetstream.JetStream) error) {
	l.T.Helper()
	next := 0
	wait.Within(l.T, *patience, what, func() error {
		next++
		js, err := dialJetStream(l.Nodes[next%len(l.Nodes)])
		if err != nil {
			return err
		}
		defer js.Conn().Close()
		return check(js)
	})
}

// report prints each node's view of the streams, and keeps the whole logs for `go test -artifacts`.
func (l *ledger) report() {
	for _, n := range l.Nodes {
		attention, err := n.Get(context.Background(), "/v1/system/attention")
		l.T.Logf("%s: attention: %s (%v)", n.ID, attention, err)

		js, err := dialJetStream(n)
		if err != nil {
			l.T.Logf("%s: %v", n.ID, err)
			continue
		}
		for _, a := range l.accounts {
			if info, err := a.info(js); err != nil {
				l.T.Logf("%s: %s: %v", n.ID, a.name, err)
			} else {
				l.T.Logf("%s: %s: %d replicas, %s, %s", n.ID, a.name, info.Config.Replicas, asJSON(info.Cluster), asJSON(info.State))
			}
		}
		js.Conn().Close()
	}

	logs, _ := filepath.Glob(filepath.Join(l.Dir, "*.log"))
	for _, path := range logs {
		text, _ := os.ReadFile(path)
		_ = os.WriteFile(filepath.Join(l.T.ArtifactDir(), filepath.Base(path)), text, 0o600)
	}
}

func (a *account) nextNumber() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last++
	return a.last
}

// record adds a number to one of the account's sets.
func (a *account) record(set map[int]bool, number int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	set[number] = true
}

// numbers returns one of the account's sets in order.
func (a *account) numbers(set map[int]bool) []int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Sorted(maps.Keys(set))
}

// publisherBy returns a client that publishes through a node until the first error.
func (a *account) publisherBy(w way) func(context.Context, *process.Nekoq) {
	connect := w.newPublisher(a.name)
	return func(ctx context.Context, n *process.Nekoq) {
		connect(ctx, n, func(send sendFunc) { a.publish(ctx, w, send) })
	}
}

// publish sends one number after the other until one fails. It never repeats one, which could hide a loss.
// The ways of an account share its rate.
func (a *account) publish(ctx context.Context, w way, send sendFunc) {
	for ; ctx.Err() == nil; pause(ctx, clientPause*time.Duration(len(a.ways))) {
		number := a.nextNumber()
		if w.name == byQoS2.name {
			a.record(a.once, number)
		}

		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := send(attempt, []byte(strconv.Itoa(number)))
		cancel()
		if err != nil {
			return
		}
		a.record(a.acked[w.name], number)
	}
}

func (a *account) consume(ctx context.Context, n *process.Nekoq) {
	js, err := dialJetStream(n)
	if err != nil {
		return
	}
	defer js.Conn().Close()

	consumer, err := a.consumer(ctx, js)
	for ; err == nil && ctx.Err() == nil; pause(ctx, 5*clientPause) {
		_, err = fetch(consumer, func(m jetstream.Msg) {
			a.record(a.consumed, numberOf(m.Data()))
			_ = m.Ack() // if it is lost, the message returns
		})
	}
}

func (a *account) readLog(ctx context.Context, n *process.Nekoq) (numbers []int, err error) {
	c, err := dialNode(n)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	for request := (mqapi.LogRequest{Topic: a.name, Max: pageSize}); ; {
		page, err := client.Call(ctx, c, &mqapi.ReadLog, &request)
		if err != nil {
			return nil, err
		}
		for _, m := range page.Messages {
			numbers = append(numbers, numberInLog(m.Bytes()))
		}
		if len(page.Messages) < pageSize {
			return numbers, nil
		}
		request.From = page.Next
	}
}

func (a *account) readStream(ctx context.Context, js jetstream.JetStream) (numbers []int, err error) {
	reader, err := js.CreateConsumer(ctx, a.name, jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true})
	if err != nil {
		return nil, err
	}
	defer js.DeleteConsumer(ctx, a.name, reader.CachedInfo().Name)

	for count := pageSize; count == pageSize && err == nil; {
		count, err = fetch(reader, func(m jetstream.Msg) { numbers = append(numbers, numberOf(m.Data())) })
	}
	return numbers, err
}

func (a *account) info(js jetstream.JetStream) (*jetstream.StreamInfo, error) {
	stream, err := js.Stream(context.Background(), a.name)
	if err != nil {
		return nil, err
	}
	return stream.CachedInfo(), nil
}

func (a *account) consumer(ctx context.Context, js jetstream.JetStream) (jetstream.Consumer, error) {
	return js.Consumer(ctx, a.name, durableName)
}

const pageSize = 1000

// fetch handles up to pageSize messages that a consumer has ready.
func fetch(consumer jetstream.Consumer, handle func(jetstream.Msg)) (count int, err error) {
	batch, err := consumer.FetchNoWait(pageSize)
	if err != nil {
		return 0, err
	}
	for m := range batch.Messages() {
		handle(m)
		count++
	}
	return count, batch.Error()
}

// numberOf returns 0 for a damaged message, which then counts as missing.
func numberOf(body []byte) int {
	number, _ := strconv.Atoi(string(body))
	return number
}

func dialJetStream(n *process.Nekoq) (jetstream.JetStream, error) {
	conn, err := nats.Connect(n.NATS, nats.Token(n.Token), nats.Secure(n.TLS), nats.Timeout(attemptTimeout), nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	return jetstream.New(conn, jetstream.WithDefaultTimeout(attemptTimeout))
}

func dialNode(n *process.Nekoq) (*client.Client, error) {
	return client.New(client.Config{Endpoints: []string{n.Native}, TLS: n.TLS, Token: n.Token, NoDiscovery: true})
}

func getJSON(n *process.Nekoq, path string, into any) error {
	body, err := n.Get(context.Background(), path)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

func asJSON(value any) []byte {
	text, _ := json.Marshal(value)
	return text
}
