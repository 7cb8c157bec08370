package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"nekoq/client"
	"nekoq/pipelines/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
)

const (
	// pipelineTimeout limits each wait for records.
	pipelineTimeout = 20 * time.Minute
	// pollInterval is long enough that polling adds little to the CPU time that is measured.
	pollInterval = 50 * time.Millisecond
)

// pipelineRig is one node and its pipeline runtimes. The runtimes read and write files in the rig's directory.
type pipelineRig struct {
	*nekoqSide
	bin      string
	runtimes map[string]*process.Process // by name
}

// startPipelineRig starts a node and one runtime named "first".
func (s *settings) startPipelineRig(ctx context.Context) (*pipelineRig, error) {
	node, err := s.startCluster(ctx, "pipelines", 1)
	if err != nil {
		return nil, err
	}
	r := &pipelineRig{nekoqSide: node, bin: s.nekoq, runtimes: map[string]*process.Process{}}
	if err := r.addRuntime(ctx, "first"); err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (r *pipelineRig) addRuntime(ctx context.Context, name string) error {
	endpoints := strings.Join(process.Endpoints(r.nodes), ",")
	p, err := process.Start(r.dir, name, nil, r.bin, "connect", "--endpoints", endpoints, "--name", name, "--dir", r.dir)
	if err != nil {
		return err
	}
	r.runtimes[name] = p

	return process.Until(ctx, time.Minute, func(ctx context.Context) error {
		connected, err := r.c.Pipelines().Runtimes(ctx)
		for _, runtime := range connected {
			if runtime.Name == name {
				return nil
			}
		}
		return fmt.Errorf("runtime %s has not connected: %v\n%s", name, err, p.Logs())
	})
}

func (r *pipelineRig) close() {
	for _, p := range r.runtimes {
		p.Kill()
	}
	r.nekoqSide.close()
}

func (r *pipelineRig) runtimeCPU() (sum time.Duration) {
	for _, p := range r.runtimes {
		sum += p.CPU()
	}
	return sum
}

func (r *pipelineRig) apply(ctx context.Context, name string, spec api.Spec) error {
	_, err := r.c.Pipelines().Apply(ctx, name, spec, client.ApplyPipelineOptions{})
	return err
}

// await waits until done returns true for a pipeline. It returns an error if the pipeline fails.
func (r *pipelineRig) await(ctx context.Context, name string, done func(api.Pipeline) bool) error {
	return pollUntil(ctx, func() (bool, error) {
		p, err := r.c.Pipelines().Get(ctx, name)
		if err == nil && p.State == api.Failed {
			err = fmt.Errorf("pipeline %s has failed: %s", name, p.Reason)
		}
		return done(p), err
	})
}

// awaitWritten waits until a pipeline has read and written exactly these numbers of records.
func (r *pipelineRig) awaitWritten(ctx context.Context, name string, read, written int) error {
	var counts api.Counts
	err := r.await(ctx, name, func(p api.Pipeline) bool { counts = p.Counts; return counts.Read >= uint64(read) })
	if err == nil && (counts.Read != uint64(read) || counts.Written != uint64(written)) {
		return fmt.Errorf("pipeline %s: want %d records read and %d written, got %+v", name, read, written, counts)
	}
	return err
}

func (r *pipelineRig) remove(ctx context.Context, name string) error {
	_, err := r.c.Pipelines().Delete(ctx, name)
	return err
}

func pollUntil(ctx context.Context, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, pipelineTimeout)
	defer cancel()
	for ; ctx.Err() == nil; pause(ctx, pollInterval) {
		if ok, err := done(); ok || err != nil {
			return err
		}
	}
	return ctx.Err()
}

// usage is the CPU time of one side, by process. source and target are databases, and mover is the
// pipeline runtime or the peer program that replaces it.
type usage struct{ source, target, node, mover time.Duration }

func (u usage) since(start usage) usage {
	return usage{u.source - start.source, u.target - start.target, u.node - start.node, u.mover - start.mover}
}

func (u usage) total() time.Duration { return u.source + u.target + u.node + u.mover }

// compareUsage runs rounds in which NekoQ and a peer each move s.rows records, and prints the medians.
func (s *settings) compareUsage(title, peer string, goal float64, round func(name string) (ours, theirs usage, err error)) error {
	var runs [2][]usage
	for i := range s.rounds {
		ours, theirs, err := round(fmt.Sprintf("round%d", i))
		if err != nil {
			return err
		}
		runs[0], runs[1] = append(runs[0], ours), append(runs[1], theirs)
	}

	fmt.Printf("\n## %s: CPU time in µs for each of %d records\n\n", title, s.rows)
	w := newTable()
	fmt.Fprintln(w, "\tsource database\ttarget database\tnode\truntime or peer\tall")
	var totals [2]float64
	for i, name := range []string{"nekoq", peer} {
		medianPerRecord := func(part func(usage) time.Duration) float64 {
			var values []float64
			for _, u := range runs[i] {
				values = append(values, part(u).Seconds()*1e6/float64(s.rows))
			}
			return medianOf(values)
		}
		totals[i] = medianPerRecord(usage.total)
		fmt.Fprintf(w, "%s\t%.2f\t%.2f\t%.2f\t%.2f\t%.2f\n", name,
			medianPerRecord(func(u usage) time.Duration { return u.source }), medianPerRecord(func(u usage) time.Duration { return u.target }),
			medianPerRecord(func(u usage) time.Duration { return u.node }),
			medianPerRecord(func(u usage) time.Duration { return u.mover }), totals[i])
	}
	fmt.Fprintf(w, "ratio (goal: at most %g)\t\t\t\t\t%.2f\n", goal, totals[0]/totals[1])
	return w.Flush()
}

// runForCPU runs cmd and returns its CPU time, including that of its children.
func runForCPU(cmd *exec.Cmd) (time.Duration, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return 0, fmt.Errorf("%s: %w: %s", cmd.Path, err, &stderr)
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}

// appendOrder appends an order of about 260 bytes. Every tenth has an amount of at least 900.
func appendOrder(b []byte, id int) []byte {
	return fmt.Appendf(b, `{"id":%d,"customer":"customer-%d","amount":%d.50,"paid":true,"created":"2026-01-02T03:04:05Z",`+
		`"address":{"city":"Rotterdam","country":"NL"},"note":%q}`, id, id%1000, id%10*100, strings.Repeat("note ", 22))
}

var largeOrders = api.Step{Filter: json.RawMessage(`{"data":{"amount":[{"numeric":[">=",900]}]}}`)}

// measureFilePipeline compares a pipeline from file to file with jq.
func (s *settings) measureFilePipeline(ctx context.Context) error {
	jq, err := findPeerProgram("jq")
	if err != nil {
		return err
	}
	r, err := s.startPipelineRig(ctx)
	if err != nil {
		return err
	}
	defer r.close()
	input := filepath.Join(r.dir, "orders.jsonl")
	if err := writeOrders(input, s.rows); err != nil {
		return err
	}

	return s.compareUsage("JSONL file, filter that keeps a tenth, template, file",
		"jq -c", 0.3, func(name string) (ours, theirs usage, err error) {
			start := usage{node: r.cpu(), mover: r.runtimeCPU()}
			err = r.apply(ctx, name, api.Spec{
				Source: api.Source{File: &api.FileSource{Path: filepath.Base(input)}}, Mode: api.ModeCopy,
				Steps: []api.Step{largeOrders, {Template: json.RawMessage(`{"order":"$.data.id","text":"Order of ${$.data.customer}"}`)}},
				Sink:  api.Sink{File: &api.FileSink{Path: name + ".jsonl", Content: api.ContentData}},
			})
			if err == nil {
				err = r.awaitWritten(ctx, name, s.rows, s.rows/10)
			}
			if err != nil {
				return ours, theirs, err
			}
			ours = usage{node: r.cpu(), mover: r.runtimeCPU()}.since(start)

			var want bytes.Buffer
			cmd := exec.CommandContext(ctx, jq, "-c", `select(.amount >= 900) | {order: .id, text: "Order of \(.customer)"}`, input)
			cmd.Stdout = &want
			if theirs.mover, err = runForCPU(cmd); err != nil {
				return ours, theirs, err
			}
			if got, err := os.ReadFile(filepath.Join(r.dir, name+".jsonl")); !bytes.Equal(got, want.Bytes()) {
				return ours, theirs, fmt.Errorf("the output begins %.100q and that of jq %.100q; they differ (%v)", got, &want, err)
			}
			return ours, theirs, r.remove(ctx, name)
		})
}

func writeOrders(path string, count int) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	w := bufio.NewWriter(f)
	for id := range count {
		_, _ = w.Write(append(appendOrder(w.AvailableBuffer(), id), '\n')) // Flush reports the error
	}
	return w.Flush()
}

// measureQueuePipeline compares a pipeline from queue to topic with a handler in Go.
func (s *settings) measureQueuePipeline(ctx context.Context) error {
	r, err := s.startPipelineRig(ctx)
	if err != nil {
		return err
	}
	defer r.close()
	for _, name := range []string{"orders", "large"} {
		if err := r.createTopicAndQueue(ctx, name, client.QueueSpec{MaxBytes: 32 << 30}); err != nil {
			return err
		}
	}

	return s.compareUsage("Queue, filter that keeps a tenth, topic", "Go handler", 1, func(name string) (ours, theirs usage, err error) {
		if err := r.publishOrders(ctx, s.rows); err != nil {
			return ours, theirs, err
		}
		start := usage{node: r.cpu(), mover: r.runtimeCPU()}
		err = r.apply(ctx, name, api.Spec{Source: api.Source{Queue: "orders"}, Steps: []api.Step{largeOrders}, Sink: api.Sink{Topic: "large"}})
		if err == nil {
			err = r.awaitWritten(ctx, name, s.rows, s.rows/10)
		}
		ours = usage{node: r.cpu(), mover: r.runtimeCPU()}.since(start)

		if err == nil {
			err = r.remove(ctx, name)
		}
		if err == nil { // so that the pipeline's last take gets none of the handler's messages
			err = r.awaitIdleRuntimes(ctx)
		}
		if err == nil {
			err = r.publishOrders(ctx, s.rows)
		}
		if err != nil {
			return ours, theirs, err
		}
		start = usage{node: r.cpu(), mover: ownCPU()}
		err = r.handleOrders(ctx, s.rows)
		return ours, usage{node: r.cpu(), mover: ownCPU()}.since(start), err
	})
}

// awaitIdleRuntimes waits until the runtimes have used no CPU time for half a second.
func (r *pipelineRig) awaitIdleRuntimes(ctx context.Context) error {
	return pollUntil(ctx, func() (bool, error) {
		before := r.runtimeCPU()
		pause(ctx, 500*time.Millisecond)
		return r.runtimeCPU() == before, nil
	})
}

func (r *pipelineRig) publishOrders(ctx context.Context, count int) error {
	for from := 0; from < count; from += 1000 {
		var messages []client.NewMessage
		for id := from; id < from+1000; id++ {
			messages = append(messages, client.NewMessageOf("order", appendOrder(nil, id)))
		}
		if _, err := r.c.MQ().Publish(ctx, "orders", messages...); err != nil {
			return err
		}
	}
	return nil
}

// handleOrders does by hand what the pipeline does, with one transaction for 100 messages.
func (r *pipelineRig) handleOrders(ctx context.Context, count int) error {
	for count > 0 {
		taken, err := r.c.MQ().Take(ctx, client.TakeMessages{Queue: "orders", Max: 100, Wait: operation.Duration(10 * time.Second)})
		if err != nil || len(taken) == 0 {
			return fmt.Errorf("%d messages have not arrived: %v", count, err)
		}
		count -= len(taken)

		var large []client.NewMessage
		for _, m := range taken {
			var order struct{ Amount float64 }
			if err := json.Unmarshal(m.Bytes(), &order); err != nil {
				return err
			}
			if order.Amount >= 900 {
				large = append(large, client.NewMessage{Key: m.Key, Headers: m.Headers, Content: m.Content})
			}
		}
		steps := []client.Step{client.AckStep("orders", taken...)}
		if len(large) > 0 {
			steps = append(steps, client.PublishStep("large", large...))
		}
		if _, err := r.c.Transact(ctx, steps...); err != nil {
			return err
		}
	}
	return nil
}
