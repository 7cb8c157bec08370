package connect

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/quota"
	"nekoq/pipelines/steps"
	"nekoq/services/testkit/virtual"
)

// model is a partitioned source, a step, a moody sink and a cluster, around the real delivery of batches.
// The data of a record is a digit: the number of its results, or one of the two below.
type model struct {
	*testing.T
	spec       api.Spec
	partitions [][]connector.Record

	checkpoint api.Checkpoint // its position has a byte for each partition
	counts     api.Counts
	bad        int

	mu        sync.Mutex
	random    *rand.Rand
	received  map[string][]string // data by subject
	busy      map[string]bool     // subjects with a write in flight
	asked     time.Time           // when the sink asked for the pause
	notBefore time.Time
	lastWrite time.Time
}

const failsInStep, failsInSink = '4', '5'

func (m *model) roll(n int) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.random.IntN(n)
}

func (m *model) Close() error { return nil }

func (m *model) Process(_ context.Context, in []connector.Record) ([]steps.Result, error) {
	results := make([]steps.Result, len(in))
	for i, r := range in {
		if r.Data[0] == failsInStep {
			results[i].Err = errors.New("bad")
		}
		for n := range (r.Data[0] - '0') % 4 {
			r.Data = []byte{r.Data[0], 'a' + n}
			results[i].Records = append(results[i].Records, r)
		}
	}
	return results, nil
}

func (m *model) Write(_ context.Context, b connector.Batch) (int, error) {
	records := b.Records[:1+m.roll(min(len(b.Records), 3))]
	m.beginWrite(records[0].Attribute("subject"))
	time.Sleep(time.Duration(1 + m.roll(int(400*time.Millisecond))))

	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.busy, records[0].Attribute("subject"))
	switch n := m.random.IntN(20); {
	case n == 0:
		m.asked, m.notBefore = time.Now(), time.Now().Add(5*time.Second)
		return 0, connector.RetryAfter{Delay: 5 * time.Second, Response: "429"}
	case n < 7:
		return 0, errors.New("out of order")
	}

	for i, r := range records {
		if r.Data[0] == failsInSink {
			return i, connector.Rejected{{Index: i, Err: errors.New("bad")}}
		}
		m.received[r.Attribute("subject")] = append(m.received[r.Attribute("subject")], string(r.Data))
	}
	return len(records), nil
}

func (m *model) beginWrite(subject string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	assert.False(m, m.busy[subject], "a key has one write at a time")
	assert.False(m, now.After(m.asked) && now.Before(m.notBefore), "a pause holds")
	if rate := m.spec.Sink.HTTP.Rate; rate > 0 {
		assert.False(m, now.Before(m.lastWrite.Add(time.Minute/time.Duration(rate)-timerSlack)), "the rate holds")
	}
	m.busy[subject], m.lastWrite = true, now
}

// read returns the next records, in other bounds and another order each time.
func (m *model) read() *batch {
	b := &batch{position: slices.Clone(m.checkpoint.Position)}
	var places []string
	for range m.roll(60) {
		if p := m.roll(len(m.partitions)); int(b.position[p]) < len(m.partitions[p]) {
			b.inputs, places = append(b.inputs, m.partitions[p][b.position[p]]), append(places, fmt.Sprint(p, b.position[p]))
			b.position[p]++
		}
	}
	if m.spec.Source.Kafka != nil {
		b.locate = func(i int) string { return places[i] }
	}
	return b
}

// run is an attempt on a new runtime, until a failure, a stop or, if crashes is set, a lost commit.
func (m *model) run(crashes bool) {
	a := attemptOf(m.Context(), m.spec, m)
	a.ledger, _ = decodeDelivery[ledger](ledgerTag, m.checkpoint.Delivery)
	a.pacer.extend(a.ledger.Pause)
	defer time.AfterFunc(time.Duration(m.roll(6000))*time.Millisecond, a.stopReading).Stop()

	commit := func() error {
		if crashes && m.roll(4) == 0 {
			a.abort()
			return errors.New("killed")
		}
		for _, next := range a.installments {
			if next.Position != nil {
				m.checkpoint.Position = next.Position
			}
			m.checkpoint.Delivery, a.stored, m.bad = next.Delivery, next.Delivery, m.bad+len(next.bad)
			m.counts.Read, m.counts.Written = m.counts.Read+next.Counts.Read, m.counts.Written+next.Counts.Written
			m.counts.Filtered, m.counts.Errors = m.counts.Filtered+next.Counts.Filtered, m.counts.Errors+next.Counts.Errors
		}
		a.installments = nil
		return nil
	}

	open := func(context.Context, *api.Plugin) (steps.Processor, error) { return m, nil }
	chain, err := steps.Open(m.Context(), []api.Step{{Plugin: &api.Plugin{Name: "model"}}}, open)
	require.NoError(m, err)
	for err == nil && !m.isComplete() {
		b := m.read()
		b.reservation, _ = a.runtime.input.Reserve(m.Context(), "", 0)
		require.NoError(m, a.runSteps(m.Context(), b, chain, b.inputs, true))
		err = a.ship(a.writing, b, commit)
	}
	if a.writing.Err() != nil {
		time.Sleep(time.Minute) // the pause was lost with its commit
	}
}

func (m *model) isComplete() bool {
	return int(slices.Min(m.checkpoint.Position)) == len(m.partitions[0])
}

func attemptOf(ctx context.Context, spec api.Spec, sink connector.Sink) *attempt {
	r, env := &runtime{input: quota.NewBudget(8 << 20), output: quota.NewPool(8 << 20)}, connector.Env{Task: api.Task{Spec: spec}}
	a := &attempt{task: &task{runtime: r, pacer: r.pacerOf(&env.Task)}, env: env}
	a.sinks = slices.Repeat([]connector.Sink{sink}, spec.Sink.HTTP.Concurrency)
	a.spec.Store(&env.Task)
	a.pacer.tasks.Add(1)
	a.writing, a.abort = context.WithCancel(ctx)
	a.reading, a.stopReading = context.WithCancel(a.writing)
	return a
}

// fill creates the source's records, which all have one ID, and returns what must come of them.
func (m *model) fill() (received map[string][]string, counts api.Counts) {
	received = map[string][]string{}
	kind := connector.NewKind("/model", "t", "text/plain")
	for i := range 40 * len(m.partitions) {
		p := i % len(m.partitions)
		subject, digit := fmt.Sprint(p, "-", m.roll(2)), byte('0'+m.roll(6))
		m.partitions[p] = append(m.partitions[p], kind.Record("same", subject, []byte{digit}))

		counts.Read++
		switch digit {
		case '0':
			counts.Filtered++
		case failsInStep, failsInSink:
			counts.Errors++
		default:
			for n := range digit - '0' {
				received[subject] = append(received[subject], string([]byte{digit, 'a' + n}))
				counts.Written++
			}
		}
	}
	return received, counts
}

func TestDeliveryModel(t *testing.T) {
	for seed := range uint64(60) {
		virtual.Run(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &model{
				T: t, random: rand.New(rand.NewPCG(seed, 0)), received: map[string][]string{}, busy: map[string]bool{},
				partitions: make([][]connector.Record, 3), checkpoint: api.Checkpoint{Position: make([]byte, 3)},
			}
			m.spec = api.Spec{
				Source: []api.Source{{Kafka: &api.Kafka{}}, {Plugin: &api.Plugin{}}}[m.roll(2)], OnError: &api.OnError{},
				Sink: api.Sink{HTTP: &api.HTTPSink{Concurrency: 1 + m.roll(4), Rate: 200 * m.roll(2)}},
			}
			want, counts := m.fill()

			crashes := seed%3 == 0
			for attempts := 0; !m.isComplete(); attempts++ {
				require.Less(t, attempts, 1000, "the task makes progress")
				m.run(crashes)
			}

			require.Equal(t, counts, m.counts)
			require.EqualValues(t, counts.Errors, m.bad)
			if !crashes {
				require.Equal(t, want, m.received)
			}
			for subject, missing := range want {
				for _, data := range m.received[subject] {
					if len(missing) > 0 && data == missing[0] {
						missing = missing[1:]
					}
				}
				require.Empty(t, missing, subject)
			}
		})
	}
}

// shipmentOf prepares changes of a table for two lanes. An empty key stands for a truncate.
func shipmentOf(t *testing.T, data string, keys ...string) *shipment {
	b := &batch{}
	for i, key := range keys {
		kind := connector.NewKind("/test", "public.t.read", connector.JSONType)
		if key == "" {
			kind = connector.NewKind("/test", "public.t.truncate", connector.JSONType)
		}
		b.good, b.yields = append(b.good, kind.Record(strconv.Itoa(i), key, []byte(data))), append(b.yields, yield{from: i, to: i + 1})
	}
	b.inputs = b.good
	return attemptOf(t.Context(), api.Spec{Sink: api.Sink{HTTP: &api.HTTPSink{Concurrency: 2}}}, nil).newShipment(b)
}

func TestTruncateIsABarrier(t *testing.T) {
	s := shipmentOf(t, "1", "a", "a", "b", "", "b")
	require.Equal(t, [][]lane{{{0, 1}, {2}}, {{3}}, {nil, {4}}}, s.plan())

	s.env.Task.Spec.Sink.HTTP.Unordered = true
	require.Equal(t, [][]lane{{{0, 2}, {1}}, {{3}}, {nil, {4}}}, s.plan())
}

func TestCopiedRowIsSentAgainWhenItHasChanged(t *testing.T) {
	var l ledger
	var sent []string
	for _, data := range []string{"1", "1", "2", "1"} {
		s := shipmentOf(t, data, "a")
		s.ledger = l
		s.skip(&s.ledger)
		if s.stages[0] == unsent {
			sent = append(sent, data)
			s.settle(nil, 0)
		}
		s.cut(false)
		l, _ = decodeDelivery[ledger](ledgerTag, s.installments[0].Delivery)
	}
	require.Equal(t, []string{"1", "2", "1"}, sent)
}

func TestFullLedgerFitsACommitAndExpires(t *testing.T) {
	s := shipmentOf(t, "1", "a", "a", "a")
	s.ledger.Entries = slices.Repeat([]fingerprint{{math.MaxUint64, math.MaxUint64}}, maxLedgerEntries-2)
	s.settle(nil, 0, 1, 2)
	s.cut(false)
	require.Equal(t, api.Counts{Read: 2, Written: 2}, s.installments[0].Counts)
	require.Less(t, len(s.installments[0].Delivery), 63<<10)

	for range maxLedgerMisses {
		require.NotEmpty(t, s.ledger.Entries)
		s.skip(&s.ledger)
	}
	require.Nil(t, s.ledger.encode())
}
