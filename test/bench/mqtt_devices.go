package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"nekoq/services/testkit/process"
	"nekoq/test/mqttclient"
)

const (
	// deviceWorkers is the number of devices that connect at a time, except when all reconnect.
	deviceWorkers = 256
	// reconnectTimeout is how long a device repeats its attempts, one a second.
	reconnectTimeout = 2 * time.Minute
)

const devicesHeader = `
Memory is the live heap and the stacks after a garbage collection. A session costs the growth of the node that grew most, since each node stores all.
A connection costs the growth of all nodes together, beyond its stored session.

| state | memory of each node, MiB | KiB for each | time to add them |
|---|---|---|---|
`

// deviceFleet is a NekoQ cluster that is filled with persistent sessions, beside one that stays empty.
type deviceFleet struct {
	*mqttCluster
	settings *settings
	empty    *mqttCluster

	sessions int
	conns    []*mqttclient.Client // of the first sessions
	report   strings.Builder      // follows the table of publishes
}

// measureDevices measures what stored sessions and idle connections cost, and how fast all devices can reconnect.
func (s *settings) measureDevices(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()

	full, err := s.startNekoqMQTT(ctx, "full")
	if err != nil {
		return err
	}
	defer full.close()
	empty, err := s.startNekoqMQTT(ctx, "empty")
	if err != nil {
		return err
	}
	defer empty.close()

	f := &deviceFleet{mqttCluster: full, settings: s, empty: empty, conns: make([]*mqttclient.Client, s.devices)}
	defer closeMQTTClients(f.conns)

	printHeader("MQTT publishes with QoS 1 among other devices, each with a persistent session and its own subscription, beside an empty NekoQ")
	reconnect, err := f.grow(ctx)
	fmt.Print(devicesHeader, f.report.String(), reconnect)
	return err
}

// grow runs all steps, and returns the report on the reconnect.
func (f *deviceFleet) grow(ctx context.Context) (reconnect string, err error) {
	if err := f.warmUp(ctx); err != nil {
		return "", err
	}
	base, err := f.memory(ctx)
	if err != nil {
		return "", err
	}
	fmt.Fprintf(&f.report, "| no devices | %s | | |\n", base)

	stored, err := f.measureSessions(ctx, len(f.conns), base)
	if err != nil {
		return "", fmt.Errorf("stored sessions: %w", err)
	}
	if err := f.measureConnections(ctx, stored); err != nil {
		return "", fmt.Errorf("idle connections: %w", err)
	}
	reconnect, err = f.measureReconnect(ctx)
	if err != nil {
		return "", fmt.Errorf("reconnect: %w", err)
	}

	closeMQTTClients(f.conns)
	if _, err := f.measureSessions(ctx, growthFactor*len(f.conns), base); err != nil {
		return reconnect, fmt.Errorf("more stored sessions: %w", err)
	}
	return reconnect, nil
}

// warmUp fills the caches that any load fills, so that they do not count as memory of the sessions.
func (f *deviceFleet) warmUp(ctx context.Context) error {
	load, err := f.openLoad(ctx, persistentPublishes("warm-up"))
	if err != nil {
		return err
	}
	defer load.close()

	_, err = load.measure(ctx, f.settings.duration)
	return err
}

// measureSessions adds offline sessions up to count, and returns the memory with them.
func (f *deviceFleet) measureSessions(ctx context.Context, count int, base nodeMemory) (nodeMemory, error) {
	began := time.Now()
	if err := parallelForN(ctx, deviceWorkers, f.sessions, count, f.storeSession); err != nil {
		return nil, err
	}
	f.sessions = count
	took := time.Since(began)

	use, err := f.memory(ctx)
	if err != nil {
		return nil, err
	}
	largest, _ := use.growth(base)
	return use, f.reportState(ctx, fmt.Sprint(count, " stored sessions"), use, largest/float64(count), took)
}

func (f *deviceFleet) storeSession(ctx context.Context, i int) error {
	conn, _, err := f.dial(ctx, i, deviceID(i), persistentSession)
	if err != nil {
		return err
	}
	subscribeErr := subscribe(conn, "devices/"+deviceID(i)+"/commands", 1)
	disconnectErr := disconnect(conn)
	return cmp.Or(subscribeErr, disconnectErr)
}

func deviceID(i int) string { return fmt.Sprint("device-", i) }

func (f *deviceFleet) measureConnections(ctx context.Context, base nodeMemory) error {
	began := time.Now()
	err := parallelForN(ctx, deviceWorkers, 0, len(f.conns), func(ctx context.Context, i int) error { return f.resume(ctx, i, i) })
	if err != nil {
		return err
	}
	took := time.Since(began)

	use, err := f.memory(ctx)
	if err != nil {
		return err
	}
	_, sum := use.growth(base)
	if err := f.reportState(ctx, fmt.Sprint(len(f.conns), " idle connections"), use, sum/float64(len(f.conns)), took); err != nil {
		return err
	}
	return f.pingAll(ctx)
}

var errSessionLost = errors.New("the stored session is gone")

func (f *deviceFleet) resume(ctx context.Context, device, node int) error {
	conn, present, err := f.dial(ctx, node, deviceID(device), persistentSession)
	f.conns[device] = conn
	if err == nil && !present {
		return fmt.Errorf("%s: %w", deviceID(device), errSessionLost)
	}
	return err
}

// pingAll checks that no device has lost its connection.
func (f *deviceFleet) pingAll(ctx context.Context) error {
	return parallelForN(ctx, deviceWorkers, 0, len(f.conns), func(_ context.Context, i int) error {
		conn := f.conns[i]
		err := conn.SetDeadline(time.Now().Add(mqttTimeout))
		if err == nil {
			err = conn.Send(mqttclient.PingReq<<4, "")
		}
		if err == nil {
			_, err = expectPacket(conn, mqttclient.PingResp)
		}
		if err != nil {
			return fmt.Errorf("ping of %s: %w", deviceID(i), err)
		}
		return nil
	})
}

// reportState records the memory of a state, and compares its publishes with those of the empty cluster.
func (f *deviceFleet) reportState(ctx context.Context, state string, use nodeMemory, bytesEach float64, took time.Duration) error {
	fmt.Fprintf(&f.report, "| %s | %s | %.2f | %.1f s |\n", state, use, bytesEach/1024, took.Seconds())
	return f.settings.compareMQTTRow(ctx, persistentPublishes(state), [2]*mqttCluster{f.mqttCluster, f.empty})
}

// measureReconnect drops all connections and opens them again at once, while one client puts keys.
func (f *deviceFleet) measureReconnect(ctx context.Context) (report string, err error) {
	before, err := f.timePuts(ctx, func() error {
		pause(ctx, f.settings.duration)
		return nil
	})
	if err != nil {
		return "", err
	}

	var took time.Duration
	var failedAttempts atomic.Int64
	during, err := f.timePuts(ctx, func() error {
		began := time.Now()
		defer func() { took = time.Since(began) }()
		return f.reconnectAll(ctx, &failedAttempts)
	})
	if err != nil {
		return "", err
	}

	return fmt.Sprintf("\nAll %d devices lost their connections at once, and had their sessions on another node after %.1f s; %d attempts failed.\n\n"+
		"| puts of one client | count | p50 | p99 | longest |\n|---|---|---|---|---|\n| before | %s |\n| during the reconnect | %s |\n",
		len(f.conns), took.Seconds(), failedAttempts.Load(), before, during), f.pingAll(ctx)
}

func (f *deviceFleet) reconnectAll(ctx context.Context, failedAttempts *atomic.Int64) error {
	closeMQTTClients(f.conns)

	ctx, cancel := context.WithTimeout(ctx, reconnectTimeout)
	defer cancel()
	return parallelForN(ctx, len(f.conns), 0, len(f.conns), func(ctx context.Context, i int) error {
		for {
			err := f.resume(ctx, i, i+1)
			if err == nil || errors.Is(err, errSessionLost) || ctx.Err() != nil {
				return err
			}
			failedAttempts.Add(1)
			pause(ctx, time.Second)
		}
	})
}

// timePuts puts a key every 5 ms or so while work runs, and returns the latencies as cells of a table.
func (f *deviceFleet) timePuts(ctx context.Context, work func() error) (string, error) {
	var latencies []time.Duration
	var done atomic.Bool
	var writer errgroup.Group
	writer.Go(func() error {
		for len(latencies) == 0 || !done.Load() {
			began := time.Now()
			if err := f.nekoq.put(ctx, "bench/mqtt", messageBody); err != nil {
				return fmt.Errorf("put: %w", err)
			}
			latencies = append(latencies, time.Since(began))
			pause(ctx, 5*time.Millisecond)
		}
		return nil
	})

	err := work()
	done.Store(true)
	if err := errors.Join(err, writer.Wait()); err != nil {
		return "", err
	}

	slices.Sort(latencies)
	n := len(latencies)
	return fmt.Sprintf("%d | %s | %s | %s", n, formatLatency(latencies[n/2]), formatLatency(latencies[n*99/100]), formatLatency(latencies[n-1])), nil
}

// nodeMemory is the live heap and the stacks of each node, in bytes.
type nodeMemory []float64

func (m nodeMemory) String() string {
	var cells []string
	for _, size := range m {
		cells = append(cells, fmt.Sprintf("%.1f", size/(1<<20)))
	}
	return strings.Join(cells, ", ")
}

func (m nodeMemory) growth(base nodeMemory) (largest, sum float64) {
	for i := range m {
		largest = max(largest, m[i]-base[i])
		sum += m[i] - base[i]
	}
	return largest, sum
}

func (f *deviceFleet) memory(ctx context.Context) (use nodeMemory, _ error) {
	pause(ctx, 3*f.settings.duration) // the nodes flush their state

	for _, n := range f.nekoq.nodes {
		if _, err := liveMemory(ctx, n); err != nil { // pools keep their buffers through one collection
			return nil, err
		}
		size, err := liveMemory(ctx, n)
		if err != nil {
			return nil, err
		}
		use = append(use, size)
	}
	return use, nil
}

// liveMemory makes a node collect its garbage, and reads the statistics at the end of its heap profile.
func liveMemory(ctx context.Context, node *process.Nekoq) (float64, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+node.HTTP+"/debug/pprof/heap?gc=1&debug=1", nil)
	if err != nil {
		return 0, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	profile, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err
	}

	var sum float64
	for _, name := range []string{"HeapAlloc", "Stack"} {
		var size float64
		_, value, _ := strings.Cut(string(profile), "\n# "+name+" = ")
		if _, err := fmt.Sscan(value, &size); err != nil {
			return 0, fmt.Errorf("the heap profile of %s (%s) has no %s: %w", node.ID, response.Status, name, err)
		}
		sum += size
	}
	return sum, nil
}
