package sdk_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/operation"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/ports"
	"nekoq/test/harness"
)

// runner is the driver's side of a runner process.
type runner struct {
	*harness.Cluster
	name  string
	links []*faultproxy.Link // one to each node
	stdin io.WriteCloser
	cmd   *exec.Cmd
	ended chan struct{}

	asked    map[string]int // how often each command was sent
	messages []string       // that it was asked to publish
	keys     []string       // that it was asked to create
	invoices []string       // that the driver took from the runner's generator

	mu     sync.Mutex
	events map[string][]string
}

// startRunner creates the runner's resources and starts it.
func startRunner(c *harness.Cluster, name string, cmd *exec.Cmd) *runner {
	t := c.T
	r := &runner{Cluster: c, name: name, cmd: cmd, ended: make(chan struct{}), asked: map[string]int{}, events: map[string][]string{}}
	cmd.Env = append(cmd.Env, r.createResources()...)
	cmd.Env = append(cmd.Env, "SCENARIO_NAME="+name, "SCENARIO_ENDPOINTS="+r.startProxies(),
		"SCENARIO_CA="+c.CAFile, "SCENARIO_CACHE="+filepath.Join(c.Dir, name+".cache"))

	stderr, err := os.Create(filepath.Join(c.Dir, name+".log")) // the harness prints it after a failure
	require.NoError(t, err)
	defer stderr.Close()
	cmd.Stderr = stderr
	r.stdin, err = cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)

	require.NoError(t, cmd.Start())
	go r.read(stdout)
	t.Cleanup(func() { <-r.ended })
	return r
}

// createResources returns the variables that describe them.
func (r *runner) createResources() []string {
	t, ctx, mq := r.T, r.T.Context(), r.Client.MQ()
	r.MustNekoq("id", "create", r.name, "--kind", "sequence")
	r.MustNekoq("config", "publish", "default/"+r.name+"/value", "initial")

	_, err := mq.CreateTopic(ctx, r.name, client.TopicSpec{})
	require.NoError(t, err)
	for _, queue := range []string{r.name, r.name + "-audit"} { // nobody consumes the second
		_, err = mq.CreateQueue(ctx, queue, client.QueueSpec{AckWait: operation.Duration(2 * time.Second), MaxDeliveries: 1000})
		require.NoError(t, err)
		_, err = mq.Bind(ctx, client.Binding{Topic: r.name, Queue: queue})
		require.NoError(t, err)
	}

	var key struct{ Key, Secret string }
	r.MustNekoq("auth", "service", "set", r.name, "--role", "application")
	require.NoError(t, json.Unmarshal([]byte(r.MustNekoq("auth", "service", "key", "create", r.name, "-o", "json")), &key))

	written, err := r.Client.KV().Put(ctx, "started", []byte(r.name))
	require.NoError(t, err)
	return []string{"SCENARIO_KEY=" + key.Key, "SCENARIO_SECRET=" + key.Secret, "SCENARIO_REVISION=" + strconv.FormatUint(written.Revision, 10)}
}

// startProxies returns their addresses.
func (r *runner) startProxies() string {
	var endpoints []string
	for _, n := range r.Nodes {
		scheme, target := "https://", n.HTTP
		if slices.Contains([]string{"go", "released-go", "python"}, r.name) {
			scheme, target = "", n.Native
		}
		link := faultproxy.New(func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", target) })
		listener := ports.Listen(r.T)
		go link.Serve(listener)
		r.T.Cleanup(func() {
			_ = listener.Close()
			link.Close()
		})

		r.links = append(r.links, link)
		endpoints = append(endpoints, scheme+listener.Addr().String())
	}
	return strings.Join(endpoints, ",")
}

func (r *runner) eachLink(f func(*faultproxy.Link)) {
	for _, link := range r.links {
		f(link)
	}
}

func (r *runner) read(stdout io.Reader) {
	defer close(r.ended)
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		event, value, _ := strings.Cut(lines.Text(), " ")
		r.mu.Lock()
		r.events[event] = append(r.events[event], value)
		r.mu.Unlock()
	}
	_ = r.cmd.Wait() // ProcessState has the outcome
}

// printed returns the values of an event so far.
func (r *runner) printed(event string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.events[event])
}

// send does not wait for the command's result.
func (r *runner) send(command string, args ...string) {
	r.asked[command]++
	_, err := fmt.Fprintln(r.stdin, strings.Join(append([]string{command}, args...), " "))
	require.NoError(r.T, err, r.name)
}

func (r *runner) publish() {
	r.messages = append(r.messages, fmt.Sprint("m", len(r.messages)))
	r.send("publish", r.messages[len(r.messages)-1])
}

func (r *runner) put() {
	r.keys = append(r.keys, fmt.Sprint(r.name, "/", len(r.keys)))
	r.send("put", r.keys[len(r.keys)-1])
}

// until polls like Eventually, but fails at once if the runner has ended.
func (r *runner) until(what string, check func(ctx context.Context) error) {
	r.T.Helper()
	r.Eventually(r.name+": "+what, func(ctx context.Context) error {
		select {
		case <-r.ended:
			require.FailNow(r.T, r.name+" ended while the driver waited until "+what, "%v", r.cmd.ProcessState)
		default:
		}
		return check(ctx)
	})
}

// await waits until the runner has printed an event with each of the values.
func (r *runner) await(event string, values ...string) {
	r.T.Helper()
	r.until("it prints "+event, func(context.Context) error {
		printed := r.printed(event)
		for _, v := range values {
			if !slices.Contains(printed, v) {
				return fmt.Errorf("%s is missing", v)
			}
		}
		return nil
	})
}

// finish waits for the results of all commands.
func (r *runner) finish() {
	r.T.Helper()
	r.until("all commands are done", func(context.Context) error {
		for command, asked := range r.asked {
			if done := len(r.printed(command)); done < asked {
				return fmt.Errorf("%s: %d of %d", command, done, asked)
			}
		}
		return nil
	})
}
